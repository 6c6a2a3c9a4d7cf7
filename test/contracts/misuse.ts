/** Titan's own storages refuse calls that no node makes. The contract doesn't ask that. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Install } from "../../src/domain/Command.ts"
import type { Snapshot } from "../../src/domain/Snapshot.ts"
import { Storage, type StorageError } from "../../src/services/Storage.ts"
import { idOf, receive, save, sent, wrongSnapshots } from "../../src/testing/contracts/SnapshotCalls.ts"
import {
  entriesOf,
  initial,
  plain,
  reopen,
  session,
  type StorageLayer,
  writeOf
} from "../../src/testing/contracts/StorageCalls.ts"

const install = (snapshot: Snapshot, keepsLog: boolean): Install => ({ snapshot, keepsLog })

export const refusesMisuse = (create: Effect.Effect<StorageLayer, StorageError, Scope.Scope>): void => {
  it.live("a write that would leave a gap fails, and so does every later write", () =>
    Effect.gen(function*() {
      const layer = yield* create
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* storage.persist(writeOf(entriesOf(1, 1, 2)))
          const gap = yield* Effect.flip(storage.persist(writeOf(entriesOf(1, 4, 4))))
          assert.strictEqual(gap.reason, "Failed")
          assert.include(gap.message, "index 4")
          for (const write of [writeOf(entriesOf(1, 3, 3)), writeOf([])]) {
            assert.strictEqual((yield* Effect.flip(storage.persist(write))).reason, "Failed")
          }
        }))
      assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(1, 1, 2)))
    }))

  it.live("recover must be called exactly once, before the first write", () =>
    Effect.gen(function*() {
      const layer = yield* create
      const tooEarly = yield* Effect.scoped(
        Effect.gen(function*() {
          const storage = yield* Storage
          return yield* Effect.flip(storage.persist(writeOf(entriesOf(1, 1, 1))))
        }).pipe(Effect.provide(layer, { local: true }))
      )
      assert.strictEqual(tooEarly.reason, "Failed")
      const twice = yield* session(layer, (storage) => Effect.flip(storage.recover(initial)))
      assert.strictEqual(twice.reason, "Failed")
    }))

  it.live("a received snapshot that differs from the announced one is refused with the reason, and cannot be installed", () =>
    Effect.gen(function*() {
      for (const [reason, incoming] of wrongSnapshots()) {
        const { snapshot } = incoming
        const layer = yield* create
        yield* session(layer, (storage) =>
          Effect.gen(function*() {
            yield* storage.persist(writeOf(entriesOf(1, 1, 2)))
            assert.include(yield* receive(storage, incoming), reason)
            const refused = yield* Effect.flip(storage.persist(writeOf([], undefined, install(snapshot, false))))
            assert.strictEqual(refused.reason, "Failed")
            assert.strictEqual((yield* Effect.flip(storage.persist(writeOf(entriesOf(1, 3, 3))))).reason, "Failed")
          }))
        const recovered = yield* reopen(layer)
        assert.strictEqual(recovered.snapshot.last.index, 0, reason)
        assert.deepStrictEqual(plain(recovered.entries), plain(entriesOf(1, 1, 2)), reason)
      }
    }))

  it.live("a snapshot that was discarded, not finished, or received before a restart cannot be installed", () =>
    Effect.gen(function*() {
      const layer = yield* create
      const incoming = sent(idOf(2, 6), "s")
      const refusal = (storage: Storage["Service"]) =>
        Effect.flip(storage.persist(writeOf([], undefined, install(incoming.snapshot, false))))
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* storage.discardSnapshot(incoming.snapshot.last)
          yield* receive(storage, incoming)
          yield* storage.discardSnapshot(incoming.snapshot.last)
          assert.include((yield* refusal(storage)).message, "was received")
        }))
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* Effect.scoped(
            Effect.flatMap(storage.receiveSnapshot(incoming.snapshot), (writer) => writer.write(incoming.bytes))
          )
          assert.include((yield* refusal(storage)).message, "was received")
        }))
      yield* session(layer, (storage) => receive(storage, incoming))
      yield* session(layer, (storage, recovered) =>
        Effect.gen(function*() {
          assert.strictEqual(recovered.snapshot.last.index, 0)
          assert.include((yield* refusal(storage)).message, "was received")
        }))
    }))

  it.live("compacted entries cannot be replaced", () =>
    Effect.gen(function*() {
      const layer = yield* create
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* storage.persist(writeOf(entriesOf(1, 1, 6)))
          yield* save(storage, idOf(1, 4), "four")
          yield* storage.compact({ prev: idOf(1, 4), configuration: initial })
          assert.strictEqual((yield* Effect.flip(storage.persist(writeOf(entriesOf(2, 4, 5))))).reason, "Failed")
        }))
      assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(1, 5, 6)))
    }))

  it.live("compaction refuses to drop entries that no durable snapshot covers", () =>
    Effect.gen(function*() {
      const layer = yield* create
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* storage.persist(writeOf(entriesOf(1, 1, 6)))
          const none = yield* Effect.flip(storage.compact({ prev: idOf(1, 1), configuration: initial }))
          assert.strictEqual(none.reason, "Failed")
          yield* save(storage, idOf(1, 4), "four")
          const beyond = yield* Effect.flip(storage.compact({ prev: idOf(1, 5), configuration: initial }))
          assert.strictEqual(beyond.reason, "Failed")
          assert.include(beyond.message, "ends at 4")
        }))
      assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(1, 1, 6)))
    }))
}
