/** Changes settings of the writer's connection for some statements. */
import { type Connection, countersTable } from "../engine/Connection.ts"
import { toBound } from "../engine/UserFunctions.ts"
import { answerBytesMax } from "../model/Limits.ts"

/**
 * Runs `call` without the limit on the length of a row. That limit is meant for the statements of
 * programs, and Titan's own rows can be longer.
 */
export const unlimited = <A>({ database }: Connection, call: () => A): A => {
  database.limits.length = Infinity
  try {
    return call()
  } finally {
    database.limits.length = answerBytesMax
  }
}

/**
 * Sets whether statements keep everything in memory until their transaction ends. The change makes
 * SQLite drop all temporary tables, views and triggers, so this creates them again.
 */
export const setInMemory = (connection: Connection, isOn: boolean): void => {
  const temporary = connection.own("select type, name, sql from temp.sqlite_schema where sql is not null").all().map(
    ({ name, sql, type }) => ({
      name,
      sql,
      rows: type === "table" ? connection.own(`select * from temp.${name}`).all() : []
    })
  )
  connection.database.exec(`pragma temp_store = ${isOn ? "memory" : "default"}; pragma cache_spill = ${!isOn}`)
  for (const { name, rows, sql } of temporary) {
    connection.database.exec(`${sql}`.replace(/^CREATE (TABLE|TRIGGER|VIEW)/, "CREATE TEMP $1"))
    for (const row of rows.map(Object.values)) {
      connection.own(`insert into temp.${name} values (${row.map(() => "?").join()})`).run(...row.map(toBound))
    }
  }
}

/**
 * Creates the counters' table again, so that it is the newest temporary table. Statements can see
 * the order of creation in `pragma table_list`, and must get the same result on all servers.
 */
export const listCountersLast = ({ database }: Connection): void =>
  database.exec(`drop table temp.${countersTable}; create temp table ${countersTable} (id integer primary key)`)
