name: mvcc-10m
question: How long does a restart with ten million records take?
records: {n: 10M}
configurations:
  needletail: {server: needletail}
tests: [limit1, restart, restartkilled, memory]
repetitions: 3
