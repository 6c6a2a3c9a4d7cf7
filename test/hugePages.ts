/**
 * Keeps the workers' setting of huge pages from the programs that tests start, so that these use as
 * much memory as they do for users.
 */
delete process.env["GLIBC_TUNABLES"]
