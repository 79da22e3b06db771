// Shows and hides what needletail-bench rendered. The charts are drawn here, because their labels depend on the width.
'use strict'
const data = JSON.parse(document.getElementById('data').textContent)
const $ = id => document.getElementById(id)
const escaped = text => String(text).replace(/[&<>"']/g, c => `&#${c.charCodeAt()};`)
const option = (value, text) => `<option value="${escaped(value)}">${escaped(text)}</option>`

// The user's selections. The URL stores them, so that a view can be shared.
const first = data.answers[data.first]
const state = { load: data.loads[first.load].name, figure: first.figure, by: first.figure, base: '', shown: '', over: 'p99', rep: '', find: '', sort: '', hide: '' }
const start = { ...state }
let hidden = new Set
function read() {
  Object.assign(state, start)
  for (const [key, value] of new URLSearchParams(location.hash.slice(1))) if (key in state) state[key] = value
  const names = state.hide ? JSON.parse(state.hide) : []
  hidden = new Set(names.map(name => data.configurations.indexOf(name)).filter(i => i >= 0))
}
function keep() {
  state.hide = hidden.size ? JSON.stringify([...hidden].map(i => data.configurations[i])) : ''
  const changed = Object.entries(state).filter(([key, value]) => value !== start[key])
  history.replaceState(null, '', changed.length ? '#' + new URLSearchParams(changed) : location.pathname + location.search)
}

// Number formats for the charts. All other numbers arrive formatted.
const digits = (value, n = 3) => value >= 10 ** (n - 1) ? Math.round(value).toLocaleString('en') : String(+value.toPrecision(n))
const unit = (value, units) => { const [size, name] = units.find(([size]) => value >= size) ?? units.at(-1); return digits(value / size) + '\u00a0' + name }
const duration = ns => unit(ns, [[1e9, 's'], [1e6, 'ms'], [1e3, 'µs'], [1, 'ns']])
const amount = value => unit(value, [[1e6, 'M'], [1e3, 'k'], [1, '']]).trim()
const size = bytes => unit(bytes, [[2 ** 30, 'GiB'], [2 ** 20, 'MiB'], [2 ** 10, 'KiB'], [1, 'B']])
const latencyName = by => by === 'p50' ? 'Median latency' : `The ${by.replace(/^p999/, 'p99.9')} latency`

const isShown = i => !hidden.has(i)
const colour = i => `k${i % 8}`
const mark = (i, x, y, isOpen) => `<use href="#s${(i % 8 + Math.floor(i / 8)) % 6}" x="${x}" y="${y}" class="${colour(i)} ${isOpen ? 'open' : 'dot'}"/>`
const logarithmic = (low, high, from, to) => value => from + Math.log(value / low) / Math.log(high / low) * (to - from)
const path = points => points.map(([x, y], i) => `${i ? 'L' : 'M'}${x.toFixed(1)} ${y.toFixed(1)}`).join('')
function ticks(low, high) {
  const decades = []
  for (let e = Math.floor(Math.log10(low)); e <= Math.log10(high); e++) decades.push(10 ** e)
  const inside = steps => decades.flatMap(d => steps.map(s => s * d)).filter(t => t >= low && t <= high)
  return [[1], [1, 2, 5]].map(inside).find(found => found.length > 2) ?? inside([1, 1.5, 2, 3, 5, 7])
}
// Moves the labels at the ends of the lines apart, so that they do not overlap.
function apart(labels, gap, low, high) {
  labels.sort((a, b) => a.y - b.y)
  gap = Math.min(gap, (high - low) / labels.length)
  for (let i = 0; i < labels.length; i++) labels[i].y = Math.max(labels[i].y, i ? labels[i - 1].y + gap : low)
  for (let i = labels.length - 1, most = high; i >= 0; i--, most -= gap) labels[i].y = Math.min(labels[i].y, most)
  return labels
}
// Long names often differ at their end.
const shortened = (text, length) => {
  const signs = [...text], head = Math.floor(length / 3)
  return signs.length > length ? [...signs.slice(0, head), '…', ...signs.slice(head + 1 - length)].join('') : text
}
function frame(figure, names) {
  const width = Math.max(280, Math.floor(figure.clientWidth)), isNarrow = width < 520
  const length = isNarrow ? 12 : width < 900 ? 22 : 30
  const right = 14 + 7.6 * Math.max(6, ...names.map(name => Math.min(length, name.length)))
  return { width, height: Math.round(Math.max(300, Math.min(440, width * .6))), left: 58, right: width - right, top: 12, length }
}
function axes(f, bottom, y, ys, x, xs, title, format = duration) {
  return ys.map(t => `<path class="grid" d="M${f.left} ${y(t)}H${f.right}"/><text x="${f.left - 8}" y="${y(t) + 4}" text-anchor="end">${format(t)}</text>`).join('')
    + xs.map(([t, name]) => `<path class="grid" d="M${x(t)} ${f.top}V${bottom + 5}"/><text x="${x(t)}" y="${bottom + 20}" text-anchor="middle">${name}</text>`).join('')
    + `<text x="${(f.left + f.right) / 2}" y="${f.height - 4}" text-anchor="middle">${title}</text>`
}
const names = (labels, f, bottom) => apart(labels, 17, f.top + 4, bottom).map(l =>
  `<text x="${f.right + 9}" y="${l.y + 4}" class="${l.i < 0 ? '' : 'k ' + colour(l.i)}"><title>${escaped(l.name)}</title>${escaped(shortened(l.name, f.length))}</text>`).join('')
const svg = (f, label, body) => `<svg viewBox="0 0 ${f.width} ${f.height}" width="${f.width}" height="${f.height}" role="img" aria-label="${escaped(label)}">${body}</svg>`

const loadIndex = () => Math.max(0, data.loads.findIndex(load => load.name === state.load))
const search = () => data.charts.searches.find(some => some.load === loadIndex())
const step = .05
let cross = 2

// x is −log10 of the fraction of slower requests, so 90 %, 99 %, 99.9 % and so on are evenly spaced.
function percentiles() {
  const section = $('percentiles')
  if (!section) return
  section.hidden = !!search()
  const found = data.charts.percentiles.find(some => some.load === loadIndex()), figure = section.querySelector('figure')
  const lines = found?.lines.filter(line => isShown(line.configuration)) ?? []
  section.querySelector('.sub').textContent = lines.length
    ? `${data.loads[found.load].name}. The repetitions are merged; a curve ends where fewer than ten requests were slower.${found.late.length ? ' The dashed line is the client’s own delay, which every latency includes.' : ''}`
    : 'The results have no histograms, or every configuration was saturated.'
  section.querySelector('.read').textContent = figure.innerHTML = ''
  if (!lines.length) return
  const name = line => data.configurations[line.configuration]
  const f = frame(figure, [...lines.map(name), found.late.length ? 'client delay' : '']), bottom = f.height - 44
  const end = Math.max(1, ...lines.map(line => (line.values.length - 1) * step))
  const low = Math.min(...lines.map(line => line.values[0])) * .85, high = Math.max(...lines.map(line => line.values.at(-1))) * 1.25
  const x = k => f.left + k / end * (f.right - f.left), y = logarithmic(low, high, bottom, f.top)
  const points = values => values.map((value, i) => [x(i * step), y(Math.max(value, low))])
  const late = found.late.map((value, i) => [value, i]).filter(([value, i]) => value >= low && i * step <= end)
  const labels = lines.map(line => ({ y: y(line.values.at(-1)), name: name(line), i: line.configuration }))
  if (late.length > 1) labels.push({ y: y(Math.min(high, late.at(-1)[0])), name: 'client delay', i: -1 })
  const marks = [[.30103, '50 %'], [1, '90 %'], [2, '99 %'], [3, '99.9 %'], [4, '99.99 %'], [5, '99.999 %']].filter(([k]) => k <= end + .01)
    .reduce((kept, next) => kept.length && x(next[0]) - x(kept.at(-1)[0]) < 8.5 * next[1].length ? kept : [...kept, next], [])
  figure.innerHTML = svg(f, `Latency by percentile, ${data.loads[found.load].name}`, axes(f, bottom, y, ticks(low, high), x, marks, 'percentile')
    + `<path class="late" d="${path(late.map(([value, i]) => [x(i * step), y(Math.min(high, value))]))}"/>`
    + lines.map(line => `<path class="line ${colour(line.configuration)}" d="${path(points(line.values))}"/>` + mark(line.configuration, ...points(line.values)[6] ?? points(line.values).at(-1))).join('')
    + names(labels, f, bottom) + `<path class="hair"/>`)
  const show = () => {
    const i = Math.round(Math.min(cross, end) / step), share = 100 * (1 - 10 ** (-i * step))
    figure.querySelector('.hair').setAttribute('d', `M${x(i * step)} ${f.top}V${bottom}`)
    section.querySelector('.read').innerHTML = `<b>${+share.toFixed(i * step < 2 ? 0 : Math.floor(i * step) - 1)} %</b>`
      + lines.filter(line => i < line.values.length).map(line => `<span class="${colour(line.configuration)}">${escaped(shortened(name(line), 40))} ${duration(line.values[i])}</span>`).join('')
  }
  const move = k => { cross = Math.max(0, Math.min(end, k)); show() }
  figure.onpointermove = event => {
    const box = figure.firstChild.getBoundingClientRect()
    move(((event.clientX - box.left) * f.width / box.width - f.left) / (f.right - f.left) * end)
  }
  figure.tabIndex = 0
  figure.onkeydown = event => {
    const way = { ArrowRight: step, ArrowLeft: -step }[event.key]
    if (way) { event.preventDefault(); move(cross + way) }
  }
  show()
}

function loads() {
  const section = $('loads')
  if (!section) return
  const all = data.charts.points, kind = (search() ?? all.find(point => point.load === loadIndex()) ?? all[0]).kind
  const limit = data.charts.searches.find(some => some.kind === kind)
  section.parentNode.classList.toggle('two', !!$('percentiles') && !search())
  const points = all.filter(point => point.kind === kind && isShown(point.configuration))
  const figure = section.querySelector('figure'), measured = points.flatMap(point => Object.keys(point.latencies)).sort()
  const by = measured.includes(state.figure) ? state.figure : limit?.figure ?? measured[0] ?? 'p50'
  const bound = limit?.figure === by ? [limit.limit] : []
  const known = points.filter(point => !point.fellBehind && point.latencies[by])
  section.querySelector('.sub').textContent = `${latencyName(by)} as the load grows; bars are ranges. An open mark is a saturated server, whose latency grows with the duration of the run.`
  figure.innerHTML = ''
  if (!known.length) return
  const shown = [...new Set(points.map(point => point.configuration))].sort((a, b) => a - b)
  const f = frame(figure, shown.map(i => data.configurations[i])), bottom = f.height - 44
  const low = Math.min(...bound, ...known.map(point => point.latencies[by][0])) * .6, high = Math.max(...bound, ...known.map(point => point.latencies[by][0])) * 2.5
  const rates = points.map(point => Math.max(1e-3, point.rate)), least = Math.min(...rates) * .85, most = Math.max(...rates) * 1.2
  const x = logarithmic(least, most, f.left, f.right), level = logarithmic(low, high, bottom, f.top)
  const y = value => Math.max(f.top, Math.min(bottom, level(value)))
  const labels = []
  const lines = shown.map(i => {
    const own = points.filter(point => point.configuration === i).sort((a, b) => a.load - b.load), behind = own.find(point => point.fellBehind)
    const fit = own.filter(point => known.includes(point)), at = point => [x(point.rate), y(point.latencies[by][0])]
    const last = behind ? [x(Math.max(1e-3, behind.rate)), f.top] : fit.length ? at(fit.at(-1)) : null
    if (last) labels.push({ x: last[0], y: last[1], name: data.configurations[i], i, isBehind: !!behind })
    return `<path class="line ${colour(i)}" d="${path(fit.map(at))}"/>`
      + (behind && fit.length ? `<path class="behind ${colour(i)}" d="${path([at(fit.at(-1)), last])}"/>` : '')
      + fit.map(point => `<path class="range ${colour(i)}" d="M${x(point.rate)} ${y(point.latencies[by][1])}V${y(point.latencies[by][2])}"/>` + mark(i, ...at(point))).join('')
      + (behind ? mark(i, ...last, true) : '')
  })
  // A saturated configuration's label goes next to its mark at the top if it fits, and otherwise with the other labels.
  const tops = labels.filter(label => label.isBehind).sort((a, b) => a.x - b.x)
  tops.forEach((label, i) => { label.isBeside = (tops[i + 1]?.x ?? f.right) - label.x > 24 + 8 * Math.min(f.length, label.name.length) })
  const beside = tops.filter(label => label.isBeside).map(label =>
    `<text x="${label.x + 12}" y="${f.top + 4}" class="k ${colour(label.i)}">${escaped(shortened(label.name, f.length))}</text>`).join('')
  const own = points.find(point => point.load === loadIndex() && !point.fellBehind)
  const yours = own ? `<path class="late" d="M${x(own.rate)} ${f.top}V${bottom}"/><text x="${x(own.rate) + 5}" y="${bottom - 7}">selected load</text>` : ''
  figure.innerHTML = svg(f, section.querySelector('.sub').textContent, axes(f, bottom, y, ticks(low, high), x, ticks(least, most).map(t => [t, amount(t)]), 'responses/s')
    + bound.map(value => `<path class="limit" d="M${f.left} ${y(value)}H${f.right}"/>`).join('') + yours + lines.join('')
    + bound.map(value => `<text class="halo" x="${f.left + 5}" y="${y(value) - 6}">limit, ${duration(value)}</text>`).join('') + beside + names(labels.filter(label => !label.isBeside), f, bottom))
}

// Lines over evenly spaced steps. A point's `values` are its value and its range. Without them, it is at the top.
function stepChart(figure, { label, lines, steps, unit, limit, format = duration }) {
  lines = lines.filter(line => line.points.length)
  const values = lines.flatMap(line => line.points.filter(point => point.values).map(point => point.values[0])), bound = limit ? [limit] : []
  if (!values.length) return
  const f = frame(figure, lines.map(line => line.name)), bottom = f.height - 44
  const low = Math.min(...bound, ...values) * .6, high = Math.max(...bound, ...values) * 1.8, level = logarithmic(low, high, bottom, f.top)
  const x = step => f.left + (step + .5) / steps.length * (f.right - f.left), y = value => Math.max(f.top, Math.min(bottom, level(value)))
  const at = point => [x(point.step), point.values ? y(point.values[0]) : f.top], look = line => line.points[0].configuration
  const range = (point, i) => point.values ? `<path class="range ${colour(i)}" d="M${x(point.step)} ${y(point.values[1])}V${y(point.values[2])}"/>` : ''
  const every = Math.ceil(steps.length * (6 + 7.6 * Math.max(...steps.map(name => name.length))) / (f.right - f.left))
  figure.innerHTML = svg(f, label, axes(f, bottom, y, ticks(low, high), x, steps.map((name, i) => [i, escaped(name)]).filter(([i]) => i % every === 0), escaped(unit), format)
    + bound.map(value => `<path class="limit" d="M${f.left} ${y(value)}H${f.right}"/>`).join('')
    + lines.map(line => `<path class="line ${colour(look(line))}" d="${path(line.points.filter(point => point.values).map(at))}"/>`
      + line.points.map(point => range(point, look(line)) + mark(look(line), ...at(point), point.isOpen)).join('')).join('')
    + bound.map(value => `<text class="halo" x="${f.left + 5}" y="${y(value) - 6}">goal, ${duration(value)}</text>`).join('')
    + names(lines.map(line => ({ y: at(line.points.at(-1))[1], name: line.name, i: look(line) })), f, bottom))
}

// One chart for each background load whose rate varies. The rates are evenly spaced, because one of them may be 0.
function sweeps() {
  const section = $('sweep')?.querySelector('div')
  if (!section) return
  const own = data.charts.sweeps.filter(sweep => sweep.points.some(point => point.load === loadIndex()))
  section.innerHTML = ''
  for (const sweep of own.length ? own : data.charts.sweeps.slice(0, 1)) {
    section.insertAdjacentHTML('beforeend', '<p class="sub"></p><figure></figure>')
    const figure = section.lastChild, points = sweep.points.filter(point => isShown(point.configuration))
    const by = points.some(point => point.latencies[state.figure]) ? state.figure : 'p50'
    const label = figure.previousSibling.textContent = `${sweep.name}. ${latencyName(by)} as the background load grows; bars are ranges. At an open mark, a load missed its rate.`
    const rates = [...new Set(sweep.points.map(point => point.rate))].sort((a, b) => a - b)
    const lines = [...new Set(points.map(point => point.configuration))].map(i => ({
      name: data.configurations[i],
      points: points.filter(point => point.configuration === i && (point.latencies[by] || point.fellBehind)).sort((a, b) => a.rate - b.rate)
        .map(point => ({ configuration: i, step: rates.indexOf(point.rate), values: point.latencies[by], isOpen: point.fellBehind })),
    }))
    stepChart(figure, { label, lines, steps: rates.map(amount), unit: sweep.unit })
  }
}

// One chart for each test that was measured at several memory limits.
function memories() {
  document.querySelectorAll('#memory figure').forEach((figure, i) => {
    const chart = data.charts.memories[i], lines = chart.lines.map(line => ({ ...line, points: line.points.filter(point => isShown(point.configuration)) }))
    figure.innerHTML = ''
    stepChart(figure, { ...chart, label: chart.title, lines, format: chart.isRate ? value => amount(value) + '/s' : duration })
  })
}

// Each operation and resource has a panel. An interval is [start, requests, errors, p50, p99, max, disk bytes, RSS].
const peak = (line, column = 5) => line.intervals.reduce((most, part) => Math.max(most, part[column] ?? 0), 0)
function timeline() {
  const section = $('timeline')
  if (!section) return
  const all = data.charts.timelines, whole = (all.find(line => line.load === loadIndex()) ?? all[0]).whole
  const own = all.filter(line => line.whole === whole && isShown(line.configuration))
  const repetitions = [...new Set(own.map(line => line.repetition))], worst = [...own].sort((a, b) => peak(b) - peak(a))[0]?.repetition
  const repetition = repetitions.includes(+state.rep) ? +state.rep : worst, metrics = ['p50', 'p99', 'max']
  const metric = metrics.includes(state.over) ? state.over : 'p99', lines = own.filter(line => line.repetition === repetition)
  $('over').innerHTML = metrics.map(name => option(name, name)).join('')
  $('rep').innerHTML = repetitions.map(n => option(n, n === worst ? `${n} (slowest request)` : n)).join('')
  $('over').value = metric
  $('rep').value = repetition
  const label = section.querySelector('.sub').textContent = `${data.loads[whole].name}. The ${metric} of each interval, by the time a request was due. A gap means no responses, and a cross marks errors.`
    + (lines.some(line => line.pauses.length) ? ' A shaded band is a pause of the machine during that configuration’s run.' : '')
  const panels = section.querySelector('.panels'), loads = [...new Set(lines.map(line => line.load))]
  const end = lines.flatMap(line => [line.intervals.at(-1)[0], ...line.events.map(event => event.at)]).reduce((a, b) => Math.max(a, b), 1e-3)
  const resources = [[6, 'Written to disk', value => size(value) + '/s'], [7, 'Resident memory', size]].filter(([column]) => lines.some(line => peak(line, column)))
  const isAlone = loads.length + resources.length < 2
  const panel = (title, some, look) => {
    panels.insertAdjacentHTML('beforeend', `${isAlone ? '' : `<h3>${escaped(title)}</h3>`}<p class="read"></p><figure></figure>`)
    timelinePanel(panels.lastChild, some, { label, end, isAlone, ...look })
  }
  panels.innerHTML = ''
  for (const load of loads) {
    const some = lines.filter(line => line.load === load), column = 3 + metrics.indexOf(metric)
    panel(`Latency: ${some[0].operation}`, some, { value: part => part[column], most: peak, format: duration, isLatency: true })
  }
  for (const [column, title, format] of resources) {
    const some = lines.filter(line => peak(line, column)), seconds = column === 6 && some[0].intervals[1]?.[0] || 1
    panel(title, some, { label: title + ' over time', value: part => part[column] / seconds, most: line => peak(line, column) / seconds, format })
  }
}
// Errors have a lane for each configuration below the lines.
function timelinePanel(figure, lines, { label, end, isAlone, value, most, format, isLatency }) {
  const name = line => data.configurations[line.configuration], failing = lines.filter(line => isLatency && line.intervals.some(part => part[2]))
  const values = lines.flatMap(line => line.intervals.map(value)).filter(Boolean).sort((a, b) => a - b), events = eventMarks(lines)
  const f = frame(figure, lines.map(name))
  if (!isAlone) Object.assign(f, { height: 240 + Math.min(90, 14 * failing.length), left: 78 })
  const axis = f.height - 44, bottom = axis - Math.min(90, 14 * failing.length)
  f.top += 15 * Math.min(3, events.length)
  const low = (values[0] ?? 1e5) * .7, high = (values.at(-1) ?? 1e6) * 1.4, y = logarithmic(low, high, bottom, f.top)
  const x = seconds => +(f.left + Math.min(1, seconds / end) * (f.right - f.left)).toFixed(1), room = end * 60 / (f.right - f.left)
  const stride = [1, 2, 5, 10].map(n => n * 10 ** Math.floor(Math.log10(room))).find(n => n >= room)
  const seconds = Array.from({ length: Math.floor(end / stride) + 1 }, (_, i) => [i * stride, digits(i * stride)])
  const scale = isLatency ? 1 : 2 ** (10 * Math.max(0, Math.floor(Math.log2(high) / 10)))
  const levels = ticks(low / scale, high / scale).map(t => t * scale).reduce((kept, t) => kept.length && y(kept.at(-1)) - y(t) < 15 ? kept : [...kept, t], [])
  const trace = line => line.intervals.map((part, i) => value(part) ? `${i && value(line.intervals[i - 1]) ? 'L' : 'M'}${x(part[0])} ${y(value(part)).toFixed(1)}h0` : '').join('')
  const crosses = (line, lane) => line.intervals.filter(part => part[2]).map(part => `M${x(part[0]) - 4} ${bottom + (lane + .5) * (axis - bottom) / failing.length - 4}l8 8m0-8l-8 8`).join('')
  const bands = line => line.pauses.map(([at, ns]) => `<rect class="pause ${colour(line.configuration)}" x="${x(at)}" y="${f.top}" width="${Math.max(1, x(at + ns / 1e9) - x(at))}" height="${bottom - f.top}"><title>${escaped(name(line))}: a pause of ${duration(ns)}</title></rect>`).join('')
  const last = line => line.intervals.findLast(value)
  figure.innerHTML = svg(f, label, axes(f, axis, y, levels, x, seconds, 'seconds', format) + (isLatency ? `<g class="pauses">${lines.map(bands).join('')}</g>` : '')
    + events.map((event, i) => `<path class="late event" d="M${x(event.at)} ${f.top - 15 * (i % 3) - 2}V${axis}"/><text x="${x(event.at)}" y="${f.top - 15 * (i % 3) - 6}" text-anchor="middle">${escaped(shortened(event.name, 16))}</text>`).join('')
    + lines.filter(last).map(line => `<path class="line trace ${colour(line.configuration)}" d="${trace(line)}"/>` + mark(line.configuration, x(last(line)[0]), y(value(last(line))))).join('')
    + failing.map((line, lane) => `<path class="failed ${colour(line.configuration)}" d="${crosses(line, lane)}"/>`).join('')
    + (failing.length ? `<text x="${f.left - 8}" y="${(bottom + axis) / 2 + 6}" text-anchor="end">errors</text>` : '')
    + names(lines.map(line => ({ y: last(line) ? y(value(last(line))) : bottom, name: name(line), i: line.configuration })), f, bottom))
  const total = line => isLatency ? line.intervals.reduce((sum, part) => sum + part[2], 0) : 0
  figure.previousSibling.innerHTML = lines.map(line =>
    `<span class="${colour(line.configuration)}">${escaped(shortened(name(line), 40))}: max ${most(line) ? format(most(line)) : '–'}${total(line) ? `, errors ${digits(total(line))}` : ''}</span>`).join('')
}
// Configurations record an event at slightly different times. One mark stands for all within a quarter of a second.
function eventMarks(lines) {
  const events = lines.flatMap(line => line.events).sort((a, b) => a.at - b.at)
  return events.filter((event, i) => !events.slice(0, i).some(other => other.name === event.name && event.at - other.at < .25))
}

function answer() {
  const load = loadIndex(), own = data.answers.filter(some => some.load === load)
  const chosen = own.find(some => some.figure === state.figure) ?? own[0]
  if (!chosen) return
  state.figure = chosen.figure
  $('load').value = data.loads[load].name
  $('figure').innerHTML = own.map(some => option(some.figure, data.figures[some.figure])).join('')
  $('figure').value = chosen.figure
  $('first').innerHTML = chosen.html
}

function matrix() {
  if (!$('matrix')) return
  const view = data.matrix.find(some => some.name === state.shown) ?? data.matrix[0]
  $('shown').value = view.name
  $('matrix').innerHTML = view.html
}

// The table's rows are already in the page. This code updates their ratios, and sorts and filters them.
const body = $('all').tBodies[0], rows = [...body.rows], heads = [...$('all').tHead.rows[0].cells], opened = new Set
const ratioColumn = 2 + data.rows[0].values.length
const texts = rows.map(row => row.textContent.toLowerCase().replace(/[\s,]+/g, ' '))
function table() {
  const view = data.views.find(some => some.figure === state.by && some.base === state.base) ?? data.views[0]
  $('by').value = view.figure
  $('base').value = view.base
  view.rows.forEach((ratio, i) => ['text', 'range', 'verdict'].forEach((key, j) => { rows[i].cells[ratioColumn + j].textContent = ratio[key] }))
  const [column, way] = state.sort.split(' '), place = +column
  const value = i => [data.rows[i].configuration, data.rows[i].load, ...data.rows[i].values, view.rows[i].ratio][place] ?? Infinity
  const words = state.find.toLowerCase().replace(/,/g, ' ').split(/\s+/).filter(Boolean)
  const order = rows.map((_, i) => i).filter(i => words.every(word => texts[i].includes(word)))
  if (state.sort) order.sort((a, b) => value(a) === value(b) ? a - b : (value(a) - value(b)) * (way === 'down' ? -1 : 1))
  body.replaceChildren(...order.flatMap(i => opened.has(i) ? [rows[i], details(i)] : [rows[i]]))
  heads.slice(0, ratioColumn + 1).forEach((head, i) => {
    if (state.sort && i === place) head.ariaSort = way === 'down' ? 'descending' : 'ascending'
    else head.removeAttribute('aria-sort')
  })
  $('count').textContent = `${order.length} of ${rows.length}`
}
function details(i) {
  const row = document.createElement('tr')
  row.className = `more r${data.rows[i].configuration}`
  row.innerHTML = `<td colspan="${ratioColumn + 4}"><div>${data.rows[i].more}</div></td>`
  return row
}
function prepareTable() {
  heads.slice(0, ratioColumn + 1).forEach((head, i) => {
    head.innerHTML = `<button>${head.innerHTML}</button>`
    head.firstChild.onclick = () => { state.sort = state.sort === `${i} up` ? `${i} down` : `${i} up`; keep(); table() }
  })
  heads[0].parentNode.insertAdjacentHTML('beforeend', '<th scope="col"><span class="sr">Details</span></th>')
  rows.forEach((row, i) => {
    const button = document.createElement('button')
    const name = () => { button.textContent = opened.has(i) ? 'close' : 'details'; button.ariaExpanded = opened.has(i) }
    button.onclick = () => { opened.has(i) ? opened.delete(i) : opened.add(i); name(); table(); button.focus() }
    row.insertCell().append(button)
    name()
  })
  $('by').innerHTML = [...new Set(data.views.map(view => view.figure))].map(by => option(by, data.figures[by])).join('')
  $('base').innerHTML = [...new Set(data.views.map(view => view.base))].map(base => option(base, base || 'the baseline')).join('')
  $('find').oninput = () => { state.find = $('find').value; keep(); table() }
}

function draw() {
  $('hidden').textContent = [...hidden].map(i => `.r${i}{display:none!important}`).join('')
  for (const box of $('show').querySelectorAll('input')) box.checked = isShown(+box.value)
  $('find').value = state.find
  answer(); memories(); sweeps(); percentiles(); loads(); timeline(); matrix(); table()
}
function menus() {
  const groups = [...new Set(data.loads.map(load => load.group))]
  const asked = new Set(data.answers.map(some => some.load))
  const options = group => data.loads.map((load, i) => load.group === group && asked.has(i) ? option(load.name, load.name) : '').join('')
  $('load').innerHTML = groups.length < 2 ? options(groups[0]) : groups.map(group => `<optgroup label="${escaped(group)}">${options(group)}</optgroup>`).join('')
  if ($('shown')) $('shown').innerHTML = data.matrix.map(view => option(view.name, view.name)).join('')
  for (const key of ['load', 'figure', 'by', 'base', 'shown', 'over', 'rep']) if ($(key)) $(key).onchange = () => { state[key] = $(key).value; keep(); draw() }
  $('show').onchange = event => {
    const i = +event.target.value
    if (event.target.checked) hidden.delete(i)
    else if (hidden.size < data.configurations.length - 1) hidden.add(i)
    keep(); draw()
  }
}

document.documentElement.classList.remove('plain')
read(); menus(); prepareTable(); draw()
addEventListener('hashchange', () => { read(); draw() })
let width = innerWidth
addEventListener('resize', () => { if (innerWidth !== width) { width = innerWidth; memories(); sweeps(); percentiles(); loads(); timeline() } })
