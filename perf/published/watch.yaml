name: watch
question: What do watchers cost?
configurations:
  needletail: {server: needletail}
test: watch
loads: [{watchers: [1k, 10k], connections: 16, window: 4}]
repetitions: 3
