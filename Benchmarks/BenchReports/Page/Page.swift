// The HTML report: one file that makes no network requests. Results and text are rendered here; page.js selects them.
import BenchDrivers
import Foundation

struct Page {
  private struct Menu: Encodable {
    let name: String
    let group: String
  }

  private struct RankingView: Encodable {
    let load: Int
    let figure: String
    let html: String
  }

  private struct Content: Encodable {
    let configurations: [String]
    let loads: [Menu]
    let figures: [String: String]
    let first: Int
    let answers: [RankingView]
    let charts: ChartData
    let matrix: [HeatMapMarkup.View]
    let rows: [TableMarkup.Row]
    let views: [TableMarkup.View]
  }

  private let analysis: Analysis
  private let looks: SeriesStyles
  private let first: Ranking
  private let content: Content

  init(_ analysis: Analysis) throws {
    guard let first = analysis.first else { throw BenchError("the results contain no throughput or latency to show") }
    let looks = SeriesStyles(analysis.configurations)
    (self.analysis, self.looks, self.first) = (analysis, looks, first)
    let table = TableMarkup(analysis, looks)
    let loads = Dictionary(uniqueKeysWithValues: analysis.resultsByLoad.enumerated().map { ($1.load, $0) })
    let markup = RankingMarkup(analysis: analysis, looks: looks, first: first)
    content = Content(
      configurations: looks.order,
      loads: analysis.resultsByLoad.map { Menu(name: analysis.names[$0.load], group: $0.load["suite"].sanitized) },
      figures: Dictionary(uniqueKeysWithValues: analysis.figures.map { ($0.key, $0.menuName) }),
      first: analysis.rankings.firstIndex { $0.isSame(as: first) } ?? 0,
      answers: analysis.rankings.map {
        RankingView(load: loads[$0.load] ?? 0, figure: $0.figure.key, html: markup.text($0))
      },
      charts: ChartData(analysis, looks), matrix: HeatMapMarkup(analysis: analysis, looks: looks).views,
      rows: table.rows,
      views: table.views)
    self.table = content.views.first { $0.figure == first.figure.key }.map(table.text) ?? ""
  }

  private let table: String

  var text: String {
    get throws {
      let encoder = JSONEncoder()
      encoder.outputFormatting = .withoutEscapingSlashes
      // In a script element, only "<" can start markup.
      let data = String(decoding: try encoder.encode(content), as: UTF8.self).replacing("<", with: "\\u003c")
      let nonce = String(UInt64.random(in: 0...UInt64.max), radix: 36)
      return head(nonce) + body
        + "<script type=\"application/json\" id=\"data\">\(data)</script>\n<script nonce=\"\(nonce)\">\n\(Self.script)</script>\n</body>\n</html>\n"
    }
  }

  private static let script = String(decoding: PackageResources.page_js, as: UTF8.self)
  private static let style = String(decoding: PackageResources.page_css, as: UTF8.self)

  /// By which a later run recognizes the file as a report.
  static let start = """
    <!doctype html>
    <html lang="en" class="plain">
    <head>
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width,initial-scale=1">
    <meta name="color-scheme" content="light dark">
    <meta http-equiv="Content-Security-Policy" content="default-src 'none'; img-src data:;
    """

  /// The Content-Security-Policy forbids network requests, and all scripts except the page's own.
  private func head(_ nonce: String) -> String {
    """
    \(Self.start) style-src 'unsafe-inline'; script-src 'nonce-\(nonce)'">
    <title>\(analysis.title.markup)</title>
    <link rel="icon" href="data:,">
    <style>
    \(Self.style)</style>
    <style id="hidden"></style>
    </head>

    """
  }

  private var body: String {
    """
    <body>
    <svg width="0" height="0" style="position:absolute" aria-hidden="true">\(Self.shapes)</svg>
    <a class="skip" href="#answer">Skip to the result</a>
    <div class="bar"><div><span>\(analysis.title.markup)</span><fieldset id="show" class="live"><legend class="sr">Configurations to show</legend>\(checks)</fieldset></div></div>
    <main\(looks.order.count > 1 ? "" : " class=\"alone\"")>
    \(opening)
    <p class="ask"><label>Load <select id="load" class="live"></select><b class="still">\(analysis.names[first.load].markup)</b></label>
    <label>Metric <select id="figure" class="live"></select><b class="still">\(first.figure.menuName)</b></label></p>
    <div class="first" id="first" aria-live="polite">\(content.answers[content.first].html)</div></section>
    \(engine)\(sweep)\(charts)\(timeline)\(matrix)
    <section class="fig" aria-labelledby="h-w"><h2 id="h-w">Environment and method</h2><dl>\(EnvironmentMarkup(analysis: analysis).text)</dl></section>
    <section class="fig" aria-labelledby="h-t"><h2 id="h-t">All results</h2>
    <div class="tools live"><label class="versus">Compare <select id="by"></select></label><label class="versus">with <select id="base"></select></label>
    <label>Find <input type="search" id="find"></label><span id="count" role="status"></span></div>
    <div class="scroll" tabindex="0" role="region" aria-labelledby="h-t">\(table)</div></section>
    </main>

    """
  }

  /// Ends inside the section of the ranking. Goals, memory limits and round trips come before it, because they answer
  /// the question.
  private var opening: String {
    let title = """
      <h1 id="q">\(question.markup)</h1>
      <p class="lead" id="lead">\(analysis.answer.markup)</p>
      <p class="sub" id="conditions">\(analysis.conditions.markup)</p>
      """
    let answers =
      GoalMarkup(analysis: analysis, looks: looks).text + MemoryMarkup(analysis: analysis, looks: looks).text
      + RoundTripMarkup(analysis: analysis, looks: looks).text
    if answers.isEmpty { return "<section id=\"answer\" aria-labelledby=\"q\">" + title }
    return "<div id=\"answer\">\(title)\(answers)</div>\n"
      + "<section class=\"fig\" aria-labelledby=\"h-k\"><h2 id=\"h-k\">Ranking</h2>"
  }

  private var question: String {
    let asked = analysis.results.first("question", as: String.self)?.sanitized ?? ""
    return !asked.isEmpty
      ? asked : looks.order.count > 1 ? "Which configuration is best?" : "How fast is this configuration?"
  }

  private var checks: String {
    if looks.order.count < 2 { return "" }
    return looks.order.enumerated().map { i, label in
      "<label class=\"k\(i % 8)\"><input type=\"checkbox\" value=\"\(i)\" checked>\(looks.mark(label))<span>\(label.markup)</span></label>"
    }.joined()
  }

  /// A chart without data is omitted.
  private var charts: String {
    let curves =
      content.charts.percentiles.isEmpty
      ? ""
      : """
      <section class="fig" id="percentiles" aria-labelledby="h-p"><h2 id="h-p">Latency by percentile</h2><p class="sub"></p><p class="read"></p><figure></figure></section>
      """
    let loads =
      content.charts.points.isEmpty
      ? ""
      : """
      <section class="fig" id="loads" aria-labelledby="h-l"><h2 id="h-l">Latency by throughput</h2><p class="sub"></p><figure></figure></section>
      """
    if curves.isEmpty && loads.isEmpty { return "" }
    return "<div class=\"\(curves.isEmpty || loads.isEmpty ? "one" : "two") live\">\(curves)\(loads)</div>"
      + "<noscript><p>Two charts need JavaScript. All results are listed below.</p></noscript>"
  }

  private var sweep: String {
    if content.charts.sweeps.isEmpty { return "" }
    return """
      <section class="fig live" id="sweep" aria-labelledby="h-s"><h2 id="h-s">Latency by background load</h2><div></div></section>
      """
  }

  private var timeline: String {
    if content.charts.timelines.isEmpty { return "" }
    return """
      <section class="fig live" id="timeline" aria-labelledby="h-o"><h2 id="h-o">Latency over time</h2><p class="sub"></p>
      <div class="tools"><label>Show <select id="over"></select></label><label>Repetition <select id="rep"></select></label></div>
      <div class="panels"></div></section>
      """
  }

  private var matrix: String {
    guard let view = content.matrix.first else { return "" }
    return """
      <section class="fig" aria-labelledby="h-m"><h2 id="h-m">Scaling with connections</h2>
      <p class="sub">Closed loops: each connection keeps a fixed number of requests in flight. A stronger shade is better; all tables share one scale.\(limit)</p>
      <div class="tools live"><label>Show <select id="shown"></select></label></div><p class="still">\(view.name.markup)</p><div class="multi" id="matrix">\(view.html)</div></section>
      """
  }

  /// Warns if no server was busy: a closed loop's rate is often limited by the client.
  private var limit: String {
    let closed = analysis.resultsByLoad.filter { $0.load["loop"] == "closed" }.flatMap(\.participants)
    let busy = closed.map { median($0.lines.compactMap { $0.fields.number("server_cpu") }) }.filter(\.isFinite)
    guard let most = busy.max(), most < 0.8 else { return "" }
    return
      " <b>These rates are not the servers' limits:</b> none was busy for more than \(percent(most)) of the time."
  }

  private var engine: String {
    EngineMarkup(analysis: analysis, looks: looks).map {
      "<section class=\"fig\" aria-labelledby=\"h-e\">\($0.text)</section>"
    } ?? ""
  }

  private static let shapes = [
    "<circle r=\"5\"/>", "<path d=\"M0-6.5 6.5 0 0 6.5-6.5 0Z\"/>", "<path d=\"M-4.6-4.6H4.6V4.6H-4.6Z\"/>",
    "<path d=\"M0-5.8 5.6 4.6H-5.6Z\"/>",
    "<path d=\"M0 5.8 5.6-4.6H-5.6Z\"/>", "<path d=\"M-2-6H2V-2H6V2H2V6H-2V2H-6V-2H-2Z\"/>",
  ].enumerated().map { "<symbol id=\"s\($0)\" overflow=\"visible\">\($1)</symbol>" }.joined()
}
