// What needletail-bench makes of result files: statistics, comparisons, tables and pages.
