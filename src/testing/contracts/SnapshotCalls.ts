/** Helpers with which the checks of `StorageContract` save, receive and read snapshots. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { type Configuration, ofVoters } from "../../domain/Configuration.ts"
import type { EntryId } from "../../domain/Entry.ts"
import type { Snapshot } from "../../domain/Snapshot.ts"
import * as SnapshotFormat from "../../layers/wire/SnapshotFormat.ts"
import type { Storage, StorageError } from "../../services/Storage.ts"
import { initial } from "./StorageCalls.ts"

type Service = Storage["Service"]

export const idOf = (term: number, index: number): EntryId => ({ term, index })

export const streamOf = (...pieces: ReadonlyArray<string | Uint8Array>): Stream.Stream<Uint8Array> =>
  Stream.fromIterable(pieces.map((piece) => typeof piece === "string" ? Buffer.from(piece) : piece))

export const save = (storage: Service, last: EntryId, text: string, configuration: Configuration = initial) =>
  storage.saveSnapshot({ last, configuration }, streamOf(text))

export const textOf = (content: Stream.Stream<Uint8Array, StorageError>) =>
  Effect.map(Stream.runCollect(content), (pieces) => Buffer.concat(pieces).toString("latin1"))

/** Returns the latest snapshot with its content, or `undefined` without a snapshot. */
export const readLatest = (storage: Service) =>
  Effect.scoped(Effect.gen(function*() {
    const reader = yield* storage.openSnapshot
    return reader === undefined
      ? undefined
      : { snapshot: reader.snapshot, text: yield* textOf(reader.content) }
  }))

/** Encodes a snapshot as another server of cluster `c1` would send it. */
export const sent = (last: EntryId, text: string, configuration: Configuration = initial, clusterId = "c1") => {
  const encoder = SnapshotFormat.encoder({ clusterId, takenBy: "n2", last, configuration })
  const content = Buffer.from(text)
  encoder.add(content)
  const bytes = Buffer.concat([encoder.head, content, encoder.trailer()])
  return { snapshot: { last, configuration, sizeBytes: bytes.length } satisfies Snapshot, bytes }
}

/** Receives `bytes` as `snapshot`, in pieces. Returns the reason if the storage refuses it. */
export const receive = (storage: Service, { bytes, snapshot }: ReturnType<typeof sent>, pieceBytes = 7) =>
  Effect.scoped(Effect.gen(function*() {
    const writer = yield* storage.receiveSnapshot(snapshot)
    for (let at = 0; at < bytes.length; at += pieceBytes) yield* writer.write(bytes.subarray(at, at + pieceBytes))
    return yield* writer.finish
  }))

/**
 * Returns snapshots whose bytes don't match the metadata sent with them. Each comes with a short
 * text that names the difference.
 */
export const wrongSnapshots = (): ReadonlyArray<readonly [string, ReturnType<typeof sent>]> => {
  const other = ofVoters(["n2", "n7"])
  const good = sent(idOf(2, 6), "the state of the leader", other)
  const flipped = Buffer.from(good.bytes)
  flipped.writeUInt8(flipped.readUInt8(good.bytes.length - 20) ^ 4, good.bytes.length - 20)
  const { snapshot } = good
  return [
    ["CRC", { snapshot, bytes: flipped }],
    ["bytes", { snapshot, bytes: good.bytes.subarray(0, -1) }],
    ["bytes", { snapshot, bytes: Buffer.concat([good.bytes, Buffer.alloc(3)]) }],
    ["bytes", { snapshot: { ...snapshot, sizeBytes: snapshot.sizeBytes + 1 }, bytes: good.bytes }],
    ["bytes", { snapshot, bytes: Buffer.alloc(0) }],
    ["cluster c2", { ...sent(snapshot.last, "the state of the leader", other, "c2"), snapshot }],
    ["index 7", { snapshot, bytes: sent(idOf(2, 7), "the state of the leader", other).bytes }],
    ["term 3", { snapshot, bytes: sent(idOf(3, 6), "the state of the leader", other).bytes }],
    ["configuration", {
      snapshot,
      bytes: sent(snapshot.last, "the state of the leader", ofVoters(["n2", "n8"])).bytes
    }]
  ]
}
