/** Builds the records of small histories. */
import type * as History from "../../../src/testing/history/History.ts"

export type Recorded = History.Recorded

/**
 * Marks a record whose times follow from its position: the third is called at 4 and returns at 5.
 */
const inTurn = -1

export const recorded = (fields: Partial<Recorded> & Pick<Recorded, "op">): Recorded => ({
  client: 1,
  key: "k",
  value: null,
  expected: null,
  ok: true,
  output: null,
  call: inTurn,
  return: inTurn,
  ...fields
})

export const put = (value: string, revision: number, fields: Partial<Recorded> = {}): Recorded =>
  recorded({ op: "put", value, output: { _tag: "Written", revision }, ...fields })
/** A put whose client never learned the outcome. */
export const open = (value: string, fields: Partial<Recorded> = {}): Recorded =>
  recorded({ op: "put", value, ok: null, return: null, ...fields })
export const openRead = recorded({ op: "get", ok: null, return: null })
export const openDelete = recorded({ op: "delete", ok: null, return: null })
export const mismatch = (expected: number, revision: number): Recorded =>
  put("never", 0, { expected, output: { _tag: "RevisionMismatch", revision } })
export const del = (revision: number, deleted: boolean): Recorded =>
  recorded({ op: "delete", output: { _tag: "Deleted", revision, deleted } })
export const found = (value: string, revision: number, version: number, fields: Partial<Recorded> = {}): Recorded =>
  recorded({ op: "get", output: { _tag: "Found", value, revision, version }, ...fields })
export const missing = (revision: number, fields: Partial<Recorded> = {}): Recorded =>
  recorded({ op: "get", output: { _tag: "Missing", revision }, ...fields })
export const at = (call: number, end: number, record: Recorded): Recorded => ({
  ...record,
  call,
  return: record.return === null ? null : end
})

export const timed = (history: ReadonlyArray<Recorded>): ReadonlyArray<Recorded> =>
  history.map((record, i) => record.call === inTurn ? at(2 * i, 2 * i + 1, record) : record)
