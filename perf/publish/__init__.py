"""The implementation of perf/figures."""
