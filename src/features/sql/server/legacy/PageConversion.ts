/**
 * Sends the leader's file to all servers when the log changes from SQL statements (up to feature
 * level 3) to changed pages. At that point, the servers' files have the same rows, but not the same
 * pages.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { closeSync, fstatSync, openSync } from "node:fs"
import * as Reply from "../../../../services/machine/encoding/Reply.ts"
import { pageBytes, partPages, PartWriter } from "../../pages/ChangedPages.ts"
import { convertedCopyOf, type Files } from "../Files.ts"
import type { MakeHost } from "../SqliteProcess.ts"

/** The leader's `CommandChain`, which appends the pages. */
export interface Chain {
  readonly isBroken: boolean
  send(part: Uint8Array): Effect.Effect<void>
}

/**
 * This is added to the schema number of the converted file. Open readers load the new schema only
 * if its number differs from the one that they know.
 */
const schemaStep = 1 << 20

/**
 * Edits a database's first page: sets WAL mode, and adds `schemaStep` to the schema number. Returns
 * the number of free pages.
 */
const adapt = (first: Buffer): number => {
  first.fill(2, 18, 20)
  first.writeUInt32BE((first.readUInt32BE(40) + schemaStep) % 2 ** 31, 40)
  return first.readUInt32BE(36)
}

/**
 * Copies the database without Titan's own tables, and appends the pages of that copy to the log as
 * one large transaction.
 */
export const convert = Effect.fnUntraced(function*(files: Files, makeHost: MakeHost, chain: Chain) {
  const name = convertedCopyOf(files.path)
  yield* Effect.acquireRelease(files.unlink(name, [""]), () => files.unlink(name, [""]))
  const host = makeHost(() => ({ role: "Exporter", options: { path: files.path } }))
  yield* Effect.ensuring(host.call("copyTo", [name]), host.stop)
  const file = yield* Effect.acquireRelease(
    Effect.sync(() => openSync(name, "r")),
    (it) => Effect.sync(() => closeSync(it))
  )
  const size = fstatSync(file).size / pageBytes
  const out = new PartWriter()
  const slice = Buffer.allocUnsafeSlow(partPages * pageBytes)
  let freePages = 0
  for (let number = 1; number <= size && !chain.isBroken; number++) {
    const at = (number - 1) % partPages * pageBytes
    if (at === 0) yield* files.read(file, slice, (number - 1) * pageBytes)
    if (number === 1) freePages = adapt(slice)
    out.add(number, slice.subarray(at, at + pageBytes))
    if (number === size) yield* chain.send(out.take([], { reply: Reply.success(new Uint8Array()), size, freePages }))
    else if (out.isFull) yield* chain.send(out.take())
  }
}, Effect.scoped)
