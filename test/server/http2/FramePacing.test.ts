/** Connections that share the turns of the event loop. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { FramePacing } from "../../../src/server/http2/FramePacing.ts"

it.live("takes connections in order, and each frame once", () =>
  Effect.gen(function*() {
    let nowMs = 0
    const turns = new FramePacing(() => nowMs)
    const log: Array<string> = []
    const take = (name: string, frames: number, done: () => void): void => {
      for (let left = frames; left > 0; left--) {
        if (turns.isOver()) return turns.wait(() => take(name, left, done))
        // A turn has time for 50 frames.
        nowMs += 0.1
        if (log.at(-1) !== name) log.push(name)
      }
      done()
    }
    const run = (name: string, frames: number) =>
      Effect.callback<void>((resume) => take(name, frames, () => resume(Effect.void)))
    yield* Effect.all([run("a", 200), run("b", 100), run("c", 1)], { concurrency: "unbounded" })
    assert.deepStrictEqual(log.slice(0, 4), ["a", "b", "c", "a"])
    assert.closeTo(nowMs, 30.1, 1e-6)
  }))
