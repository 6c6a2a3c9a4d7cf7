/**
 * Makes Prisma's adapter for libSQL report the same error codes with Titan as with a local SQLite
 * file. This module imports nothing.
 *
 * @since 0.3.0
 */

/**
 * SQLite's extended result codes, by the words in its error message. libSQL's client drops these
 * codes over HTTP, so they are restored from the message.
 */
const codes: Readonly<Record<string, number>> = { "UNIQUE": 2067, "FOREIGN KEY": 787, "NOT NULL": 1299, "CHECK": 275 }

interface Failure {
  readonly code?: unknown
  readonly message?: unknown
  rawCode?: number | undefined
}

const throwWithCode = (error: unknown): never => {
  const failure: Failure = typeof error === "object" && error !== null ? error : {}
  if (failure.code === "SQLITE_CONSTRAINT") {
    const kind = /^(?:SQLITE_\w+: )*([A-Z ]+) constraint failed/.exec(String(failure.message))?.[1]
    failure.rawCode ??= codes[kind ?? ""]
  }
  throw error
}

/** Wraps the methods of a client or a transaction of libSQL that the adapter calls. */
const addCodes = (client: object): object => {
  for (const name of ["execute", "executeMultiple", "commit", "transaction"]) {
    const method: unknown = Reflect.get(client, name)
    if (typeof method !== "function") continue
    Reflect.set(
      client,
      name,
      (...values: Array<unknown>) =>
        method.apply(client, values).then(name === "transaction" ? addCodes : undefined, throwWithCode)
    )
  }
  return client
}

/**
 * Makes a `PrismaLibSql` report `P2002` for a duplicate, `P2003` for a foreign key, and `P2011` for
 * a null, instead of `P2039`. Returns the same adapter.
 *
 * **Example** (Wrapping the adapter)
 *
 * ```ts no-run
 * import { withErrorCodes } from "titan-raft/prisma"
 *
 * // This stands for `new PrismaLibSql({ url })`.
 * declare const libsql: { createClient(config: never): object }
 *
 * // Pass it on as `new PrismaClient({ adapter })`.
 * export const adapter = withErrorCodes(libsql)
 * ```
 *
 * @category constructors
 * @since 0.3.0
 */
export const withErrorCodes = <A extends { createClient(config: never): object }>(adapter: A): A => {
  if (typeof adapter?.createClient !== "function") {
    throw new TypeError("withErrorCodes needs the adapter of @prisma/adapter-libsql; pass new PrismaLibSql({ url })")
  }
  const create = adapter.createClient.bind(adapter)
  return Object.assign(adapter, { createClient: (config: never) => addCodes(create(config)) })
}
