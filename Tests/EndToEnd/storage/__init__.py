"""One server's files: crashes, full disks, formats, backups, and the cost of reads and writes."""
