import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import * as WatchHub from "../../../../src/layers/kv/watches/WatchHub.ts"
import { TestLog } from "../store/changeLog.ts"
import { everything, follow, settle, small } from "../store/watching.ts"

it.effect("a watch catches up, wherever its fiber yields", () =>
  Effect.gen(function*() {
    for (let operations = 3; operations < 20; operations++) {
      const log = new TestLog()
      for (let revision = 1; revision <= 12; revision++) log.write(revision, [[`k${revision}`, "v"]])
      const following = follow(WatchHub.make(log, small), { keys: everything, from: 1 })
      const { close, events } = yield* Effect.provideService(following, Scheduler.MaxOpsBeforeYield, operations)
      yield* Effect.andThen(settle, close)
      const changes = events.flatMap((event) => event._tag === "Changed" ? event.changes : [])
      assert.lengthOf(changes, 12, `with a yield after ${operations} operations`)
    }
  }))
