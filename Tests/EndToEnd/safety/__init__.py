"""Regression tests for split brain, access without credentials and silent loss of data."""
