/** The limit of the store's part of a database's transaction, from feature level 4 on. */

/** The most conditions and operations, including nested ones. Every server applies this limit. */
export const partOperationsMax = 10_000

export const tooManyParts =
  `a transaction of a database has at most ${partOperationsMax} conditions and operations of the store, and a job counts as 6; split it`
