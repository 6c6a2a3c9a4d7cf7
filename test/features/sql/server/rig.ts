/** Runs a replica of pages as a node does, with a log and a snapshot that the test controls. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { join } from "node:path"
import { pageBytes } from "../../../../src/features/sql/pages/ChangedPages.ts"
import { Replica } from "../../../../src/features/sql/server/Replica.ts"
import type { DiskAccess } from "../../../../src/services/machine/interface/DiskUse.ts"
import type { NodeAccess } from "../../../../src/services/machine/interface/EarlyWork.ts"
import type { Committed } from "../../../../src/services/StateMachine.ts"
import type { StorageError } from "../../../../src/services/Storage.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import { memoryDirectory } from "../../../layers/storageDirectory.ts"

export interface Snapshot {
  readonly index: number
  readonly content: Stream.Stream<Uint8Array, StorageError>
}

/** The contents of a server's disk. The entry at position 0 has the index 1. */
export interface Stored {
  readonly path: string
  readonly log: ReadonlyArray<Committed>
  snapshot?: Snapshot | undefined
  readonly disk?: Pick<DiskAccess, "shrinkPages">
}

export const newPath = Effect.map(memoryDirectory, (directory) => join(directory, "shop.db"))

/** Starts a replica, which has not applied the log yet. `errors` gets the lines that it logs. */
export const start = Effect.fnUntraced(function*(stored: Stored, isInThread = true) {
  const errors: Array<string> = []
  const logger = Logger.layer([Logger.make(({ message }) => void errors.push(String(message)))])
  yield* Effect.addFinalizer(() => replica.close)
  const fork = yield* Effect.provide(FiberSet.makeRuntime<never, unknown, never>(), logger)
  const replica: Replica = new Replica({ path: stored.path, isInThread, fork })
  let applied = stored.snapshot?.index ?? 0
  const commandAt = (index: number) => index > (stored.snapshot?.index ?? 0) ? stored.log[index - 1] : undefined
  const aheadIndex = yield* replica.reopen(({ index, term }) => commandAt(index)?.term === term)
  replica.onLevel(firstLevel.pages)
  if (stored.snapshot !== undefined) yield* replica.restore(stored.snapshot.content)
  const node: Pick<NodeAccess, "commandAt" | "readSnapshot"> = {
    commandAt,
    readSnapshot: (read) => Effect.suspend(() => stored.snapshot ? read(stored.snapshot.content) : Effect.void)
  }
  yield* Deferred.succeed(replica.node, { ...node, disk: stored.disk } as NodeAccess)
  const applyTo = (index: number) => Effect.suspend(() => replica.apply(stored.log.slice(applied, applied = index)))
  /** Copies the state now. The result reads the copy, and makes it the server's snapshot. */
  const capture = Effect.map(Effect.andThen(replica.canSnapshot, replica.snapshot), (content) => {
    const index = applied
    return Effect.map(
      Stream.mkUint8Array(content),
      (bytes) => stored.snapshot = { index, content: Stream.succeed(bytes) }
    )
  })
  const catchUp = Effect.suspend(() => Effect.andThen(applyTo(stored.log.length), replica.shown))
  return { replica, aheadIndex, errors, applyTo, catchUp, capture, takeSnapshot: Effect.flatten(capture) }
})

/** Changes bytes at the end of a page of the main file, where SQLite keeps rows. */
export const spoil = (path: string, number: number, at = pageBytes - 8): void => {
  const file = Fs.openSync(path, "r+")
  Fs.writeSync(file, "spoiled!", (number - 1) * pageBytes + at)
  Fs.closeSync(file)
}

export const flipBit = (path: string, at: number, bit = 0): void => {
  const file = Fs.openSync(path, "r+")
  const byte = new Uint8Array(1)
  Fs.readSync(file, byte, 0, 1, at)
  Fs.writeSync(file, byte.map((value) => value ^ 1 << bit), 0, 1, at)
  Fs.closeSync(file)
}

/** Returns the last position of a text in a file. */
export const placeOf = (path: string, text: string): number => Fs.readFileSync(path).lastIndexOf(text)
