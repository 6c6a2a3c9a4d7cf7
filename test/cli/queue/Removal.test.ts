/**
 * Limits, logs and later attempts of commands, and the removal of their queue.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { serve } from "../singleServer.ts"
import * as Titan from "../titan.ts"

describe("titan queue", () => {
  it.live("limits commands, keeps their logs, delays their jobs, and deletes the queue", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      const cwd = yield* Titan.directory
      const file = join(cwd, "jobs.txt")
      writeFileSync(file, "retry at 2999-01-31T08:00:00Z\nretry in 5\nsleep\nover the limit\n")
      const queue = (...args: ReadonlyArray<string>) => titan("queue", ...args)
      yield* queue("add", "a", "--lines", "--file", file, "--id", "j", "--attempts", "1")
      assert.match((yield* queue("work", "a", "--limit", "3", "--", "true")).stderr, /--limit 3: expected .* 10\/1s/)
      const script =
        `text=$(cat); echo "got $text"; printf 'één\\n%s' "$text" >&2; [ "$text" = sleep ] && sleep 60; exit 75`
      const flags = ["--limit", "3/h", "--log", "--concurrency", "4", "--endpoint", url]
      yield* Titan.start(["queue", "work", "a", ...flags, "--", "sh", "-c", script], { cwd })
      const once = Effect.fnUntraced(function*(id: string, state: string) {
        for (;;) {
          const job = JSON.parse((yield* queue("get", "a", id, "--json")).stdout)
          if (job.state === state) return job
        }
      })
      assert.deepInclude(yield* once("j-1", "delayed"), { attempts: 0, at: "2999-01-31T08:00:00.000Z" })
      assert.include((yield* once("j-2", "failed")).error, "expected a duration with its unit, as in: retry in 30s")
      assert.match((yield* queue("get", "a", "j-2")).stdout, /\nlog +één\n +retry in 5$/)
      yield* once("j-3", "running")
      assert.deepInclude(yield* once("j-4", "waiting"), { attempts: 0 })
      const refused = yield* queue("delete", "a")
      assert.strictEqual(refused.code, 3)
      assert.match(refused.stderr, /has 1 running job; .* with --force/)
      assert.strictEqual((yield* queue("drain", "a")).stdout, "2 jobs removed")
      assert.strictEqual((yield* queue("delete", "a", "--force", "--json")).stdout, "{\"removed\":2}")
    }))
})
