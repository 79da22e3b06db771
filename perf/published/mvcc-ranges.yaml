name: mvcc-ranges
question: How long do large ranges take?
records: {n: 1M}
configurations:
  needletail: {server: needletail}
tests: [range100, range10000, memory]
repetitions: 3
