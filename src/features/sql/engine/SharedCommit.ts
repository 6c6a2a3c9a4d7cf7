/**
 * Lets a group of independent writes share one SQLite commit, because a commit takes longer than a
 * small write. Each write then runs in a savepoint.
 */
import type { Statement, Work } from "../model/Messages.ts"
import { keywordOf } from "../model/SqlText.ts"
import type { Connection } from "./Connection.ts"
import { changingRows } from "./Execution.ts"
import { codeOf, fullCode } from "./Failures.ts"

/**
 * Returns true if the schema may have a deferred foreign key or a virtual table. Both do work at
 * the commit, which can fail, and would then fail all writes that share the commit.
 */
const actsAtCommit = (connection: Connection): boolean =>
  connection.perSchema(
    "acts at commit",
    () =>
      connection.own("select sql from sqlite_schema where type = 'table'").all()
        .some(({ sql }) => /\bdeferred\b|^create virtual\b/i.test(String(sql)))
  )

const isOnRows = ({ isScript, sql }: Statement): boolean => {
  const keyword = keywordOf(sql)
  return isScript !== true && (keyword === "select" || changingRows.has(keyword))
}

/**
 * Returns true if the writes can share a commit, because running each in a savepoint has the same
 * result as running it in a transaction of its own.
 */
export const canShareCommit = (connection: Connection, works: ReadonlyArray<Work>): boolean =>
  works.every(({ isMigration, statements }) => isMigration !== true && statements.every(isOnRows))
  && !actsAtCommit(connection)

/**
 * Calls `run` in one SQLite transaction, and commits it. Returns `undefined` if SQLite has rolled
 * the whole transaction back, as it does for `or rollback` or a full disk.
 */
export const inSharedCommit = <A>(connection: Connection, run: () => A): A | undefined => {
  connection.own("begin").run()
  try {
    const result = run()
    if (!connection.database.isTransaction) return undefined
    connection.own("commit").run()
    return result
  } catch (error) {
    if (connection.database.isTransaction) connection.own("rollback").run()
    if (codeOf(error) === fullCode) return undefined
    throw error
  }
}
