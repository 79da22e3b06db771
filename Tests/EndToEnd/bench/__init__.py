"""needletail-bench, its reports, and the published figures."""
