name: mvcc
question: How long do large ranges, restarts and compactions take?
records: {n: 1M}
configurations:
  needletail: {server: needletail}
tests: [range100, range10000, limit1, past, compact, restart, restartkilled]
repetitions: 3
