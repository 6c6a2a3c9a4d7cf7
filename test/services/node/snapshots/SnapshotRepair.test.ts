import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { SnapshotFailed } from "../../../../src/services/errors/RaftErrors.ts"
import * as SnapshotRepair from "../../../../src/services/node/snapshots/SnapshotRepair.ts"
import { quietly } from "../../../layers/storageDirectory.ts"

it.effect.each([0, 1, 3])(
  "asks for a new snapshot until the damage is gone, after %i attempts",
  (needed) =>
    Effect.gen(function*() {
      let attempts = 0
      const check = Effect.sync(() => attempts < needed ? "it is damaged" : undefined)
      const renew = Effect.suspend(() => Effect.fail(new SnapshotFailed({ message: `attempt ${++attempts}` })))
      yield* Effect.forkChild(SnapshotRepair.run("n1", check, { renew }))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(attempts, Math.min(1, needed))
      yield* TestClock.adjust("1 minute")
      assert.strictEqual(attempts, needed)
    }).pipe(quietly)
)
