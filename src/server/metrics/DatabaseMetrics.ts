/** Metrics of SQL databases. Servers without databases leave them out. */
import { databasesIn, type MachineStatus } from "../../services/status/MachineStatus.ts"
import { counter, gauge, type Metric } from "./Metric.ts"

const ofDatabases = (value: (database: MachineStatus) => number | undefined): Metric["read"] => ({ status }) =>
  databasesIn(status).map((database) => ({ labels: { database: database.name }, value: value(database) ?? 0 }))

const failures: Metric["read"] = ({ status }) =>
  databasesIn(status).flatMap(({ counts = {}, name }) =>
    Object.entries(counts).flatMap(([key, value]) => {
      const [, reason] = key.split("failed.")
      return reason === undefined ? [] : [{ labels: { database: name, reason }, value }]
    })
  )

export const all: ReadonlyArray<Metric> = [
  gauge(
    "titan_sql_size_bytes",
    "The size of a database's tables and indexes, without free pages",
    ofDatabases(({ bytes }) => bytes),
    "database"
  ),
  gauge(
    "titan_sql_write_stuck",
    "1 while this server cannot open, read or write the file of a database, or rebuilds a damaged one",
    ofDatabases(({ writeProblem }) => Number(writeProblem !== undefined)),
    "database"
  ),
  gauge(
    "titan_sql_differing_tables",
    "Deprecated, and always 0: all servers get the same pages, and `titan_sql_write_stuck` shows a damaged file",
    ofDatabases(() => 0),
    "database"
  ),
  counter(
    "titan_sql_reads_total",
    "Reads outside of transactions that this server has answered",
    ofDatabases(({ counts }) => counts?.["reads"]),
    "database"
  ),
  counter(
    "titan_sql_writes_total",
    "Statements, batches and transactions that this server has applied. Every server counts each one",
    ofDatabases(({ counts }) => counts?.["writes"]),
    "database"
  ),
  counter(
    "titan_sql_conflicts_total",
    "Attempts that had to run again, because another write had changed what they relied on",
    ofDatabases(({ counts }) => counts?.["conflicts"]),
    "database"
  ),
  counter(
    "titan_sql_failures_total",
    "Failed statements, by the reason of their `DatabaseError`, such as `TimeLimit`; `Server` is a fault of this server's file or process",
    failures,
    "database",
    "reason"
  )
]
