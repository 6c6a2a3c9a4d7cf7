/** The leader's files for imports. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as TestClock from "effect/testing/TestClock"
import { readdirSync } from "node:fs"
import { join } from "node:path"
import * as Messages from "../../../../../src/features/sql/model/UploadMessages.ts"
import { Uploads } from "../../../../../src/features/sql/server/leader/Uploads.ts"
import { directory } from "../../../../cli/titan.ts"

const start = Effect.gen(function*() {
  const path = join(yield* directory, "shop.db")
  const clock = yield* Clock.Clock
  const budget = { heldBytes: 0, reserveBytes: 0, isFull: false, isOverdrawn: false }
  const uploads = new Uploads({
    path,
    isInThread: true,
    usage: { bytesMax: 1 << 20 },
    node: {
      disk: {
        budget: () => budget,
        reclaim: Effect.void,
        sharesPages: () => false,
        shrinkPages: () => Effect.void,
        onRefused: () => {}
      }
    },
    now: () => clock.currentTimeMillisUnsafe(),
    fork: yield* FiberSet.makeRuntime<never, unknown, never>()
  })
  const send = (command: Messages.UploadCommand) =>
    Effect.map(
      Effect.callback<Uint8Array, unknown>((resume) => uploads.run(Messages.uploadCommands.encode(command), resume)),
      Messages.uploadReplies.decode
    )
  const { id } = Object(yield* send({ _tag: "Begin", bytes: 10 }))
  const write = (at: number) => Effect.map(send({ _tag: "Piece", id, at, piece: Uint8Array.of(1) }), ({ _tag }) => _tag)
  return { budget, send, write, files: () => readdirSync(Messages.uploadFolder(path)) }
})

describe("an upload", () => {
  it.effect("is deleted when its client has been silent for a minute", () =>
    Effect.gen(function*() {
      const { files, write } = yield* start
      for (const at of [0, 1]) {
        yield* TestClock.adjust(59_000)
        assert.strictEqual(yield* write(at), "Accepted")
      }
      yield* TestClock.adjust(60_000)
      assert.deepStrictEqual([yield* write(2), files()], ["Lost", []])
    }))

  it.effect("gives way when the node needs the room", () =>
    Effect.gen(function*() {
      const { budget, files, send, write } = yield* start
      budget.heldBytes = Infinity
      assert.strictEqual((yield* send({ _tag: "Begin", bytes: 10 }))._tag, "NoRoom")
      assert.deepStrictEqual([yield* write(0), files()], ["NoRoom", []])
    }))

  it.effect("stays within its announced size, and near the limit of the database", () =>
    Effect.gen(function*() {
      const { send, write } = yield* start
      assert.deepStrictEqual([yield* write(9), yield* write(10)], ["Accepted", "OverLimit"])
      assert.strictEqual((yield* send({ _tag: "Begin", bytes: 1 << 30 }))._tag, "OverLimit")
    }))
})
