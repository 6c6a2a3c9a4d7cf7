/**
 * A command under a lock while somebody sets the clock of the machine.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { serve } from "../../singleServer.ts"
import * as Titan from "../../titan.ts"

/** Sets the wall clock of a process and of its watchdog forward by an hour after two seconds. */
const step = `const now = Date.now.bind(Date), began = now()
Date.now = () => now() + (now() - began > 2000 ? 3600000 : 0)`

describe("a command under a lock", () => {
  it.live("goes on when the clock of its machine is set forward", () =>
    Effect.gen(function*() {
      const { url } = yield* serve([])
      const env = { NODE_OPTIONS: `--import data:text/javascript;base64,${Buffer.from(step).toString("base64")}` }
      // The renewal of a lease may be late by a third of its time, which must outlast a pause.
      const flags = ["--ttl", "4s", "--endpoint", url, "--", "sh", "-c", "sleep 6; echo done"]
      const run = (called: string) => Titan.run([called, called, ...flags], { env })
      for (const ended of yield* Effect.forEach(["lock", "elect"], run, { concurrency: 2 })) {
        assert.deepInclude(ended, { code: 0, stdout: "done\n" })
      }
    }).pipe(Effect.scoped), 60_000)
})
