/**
 * Writes a snapshot that a leader sends, either whole or as a *difference*, which leaves out the
 * database pages that this server already has (`pages/Difference.ts`).
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { keyBytes } from "../../../services/snapshot-content/SharedPages.ts"
import type { StorageError } from "../../../services/Storage.ts"
import * as SnapshotFormat from "../../wire/SnapshotFormat.ts"
import type { Claims } from "../pages/Claims.ts"
import { Cutter } from "../pages/Cutter.ts"
import * as Difference from "../pages/Difference.ts"
import { fill, Run } from "../pages/Run.ts"
import type { PartialSnapshot } from "./PartialSnapshot.ts"

export interface Receiving {
  readonly write: (bytes: Uint8Array) => Effect.Effect<void, StorageError>
  /** Call this after the last write. Returns whether the written bytes form a valid snapshot. */
  readonly end: () => SnapshotFormat.Checked
}

const whole = (file: PartialSnapshot, sizeBytes: number): Receiving => {
  const checker = SnapshotFormat.checker(sizeBytes)
  let leftBytes = sizeBytes
  return {
    write: (bytes) => {
      checker.add(bytes)
      // A snapshot longer than announced will be refused, so the excess is not written.
      const wanted = bytes.subarray(0, leftBytes)
      leftBytes -= wanted.length
      return file.add(wanted)
    },
    end: checker.end
  }
}

class ReceivedDifference implements Receiving {
  readonly #file: PartialSnapshot
  readonly #claims: Claims
  #checker = SnapshotFormat.checker(0)
  readonly #cutter = new Cutter(Difference.plan((size) => this.#checker = SnapshotFormat.checker(size)), "Other")
  /** True once the difference has referred to a page that this server neither has nor was sent. */
  #lacksPage = false

  constructor(file: PartialSnapshot, claims: Claims) {
    this.#file = file
    this.#claims = claims
  }

  readonly #keepPages = Effect.fnUntraced(function*(this: ReceivedDifference, pages: Uint8Array) {
    const { openPages, store } = this.#file
    const fd = yield* openPages
    const run = new Run(store.slots, pages.length)
    const filling = fill(run, pages, { store, fd, limit: Infinity })
    const keep = Effect.suspend(() => this.#claims.keepReceived(run.slots, fd))
    yield* Effect.ensuring(Effect.andThen(filling, keep), Effect.sync(() => run.release()))
  })

  #addRun(bytes: number, keys: Uint8Array): Effect.Effect<void, StorageError> {
    const { slots } = this.#file.store
    const run = new Run(slots, bytes)
    for (let at = 0; at < keys.length; at += keyBytes) {
      const slot = slots.find(Buffer.from(keys.buffer, keys.byteOffset + at, keyBytes))
      if (slot === undefined || slots.stateOf(slot) !== "Verified") this.#lacksPage = true
      else run.add(slot)
    }
    this.#checker.skip(bytes, run.crc)
    return this.#file.addRun(run)
  }

  readonly write = Effect.fnUntraced({ self: this }, function*(this: ReceivedDifference, bytes: Uint8Array) {
    for (const [kind, part] of this.#cutter.cut(bytes)) {
      if (kind === "Pages") yield* this.#keepPages(part)
      if (typeof kind === "object") yield* this.#addRun(kind.keysOfBytes, part)
      if (kind !== "Plain") continue
      this.#checker.add(part)
      yield* this.#file.addPlain(part)
    }
  })

  readonly end = (): SnapshotFormat.Checked =>
    this.#lacksPage
      ? { _tag: "Damaged", at: 0, problem: "it needs a page that this server lacks" }
      : this.#checker.end()
}

/**
 * Starts to receive into `file`. `sizeBytes` is the size that the leader announced. The first bytes
 * show whether a whole snapshot or a difference arrives.
 */
export const make = (file: PartialSnapshot, sizeBytes: number, claims: Claims): Receiving => {
  const { magic } = Difference
  let first: Uint8Array = new Uint8Array()
  let chosen: Receiving | undefined
  const write = (bytes: Uint8Array): Effect.Effect<void, StorageError> => {
    if (chosen !== undefined) return chosen.write(bytes)
    first = Buffer.concat([first, bytes])
    if (first.length < Math.min(magic.length, sizeBytes)) return Effect.void
    const isDifference = Difference.isDifference(first)
    chosen = isDifference ? new ReceivedDifference(file, claims) : whole(file, sizeBytes)
    return Effect.andThen(isDifference ? claims.dropEarlier : Effect.void, chosen.write(first))
  }
  const tooShort = (): SnapshotFormat.Checked => {
    const checker = SnapshotFormat.checker(sizeBytes)
    checker.add(first)
    return checker.end()
  }
  return {
    write: (bytes) => Effect.andThen(Effect.suspend(() => write(bytes)), file.flush),
    end: () => chosen?.end() ?? tooShort()
  }
}
