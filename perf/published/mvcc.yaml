name: mvcc
question: How long do restarts and compactions take?
records: {n: 1M}
configurations:
  needletail: {server: needletail}
tests: [limit1, past, compact, restart, restartkilled]
repetitions: 3
