/** Tests commands that run others, with servers that do not accept their token. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { serve } from "../singleServer.ts"
import * as Titan from "../titan.ts"

describe("without a valid token", () => {
  it.live("lock, elect and cron end at once, like put", () =>
    Effect.gen(function*() {
      const tokens = join(yield* Titan.directory, "tokens")
      yield* Titan.run(["token", "new", "--name", "a", "--role", "write", "--tokens", tokens])
      const { url } = yield* serve(["--tokens", tokens])
      const refused = yield* Titan.run(["put", "a", "1", "--endpoint", url])
      assert.strictEqual(refused.code, 1)
      assert.match(refused.stderr, /^titan: not applied: no server accepts this client/)
      for (const command of [["lock", "a"], ["elect", "a"], ["cron", "a", "* * * * * *"]]) {
        const ended = yield* Titan.run([...command, "--endpoint", url, "--", "echo", "ran"])
        assert.deepStrictEqual(ended, refused, command[0])
      }
    }).pipe(Effect.scoped), { tags: "slow", timeout: 60_000 })

  it.live("workers end at once if their token has the right for another name", () =>
    Effect.gen(function*() {
      const directory = yield* Titan.directory
      const tokens = join(directory, "tokens")
      const file = join(directory, "token")
      const only = ["--only", "queue:b", "--only", "cron:b"]
      const made = yield* Titan.run(["token", "new", "--name", "a", "--role", "write", "--tokens", tokens, ...only])
      writeFileSync(file, made.stdout, { mode: 0o600 })
      const { url } = yield* serve(["--tokens", tokens])
      for (const command of [["queue", "work", "a"], ["cron", "a", "* * * * * *"]]) {
        const ended = yield* Titan.run([...command, "--endpoint", url, "--token-file", file, "--", "echo", "ran"])
        assert.strictEqual(ended.code, 1)
        assert.match(ended.stderr, new RegExp(`^titan: not applied: .*write.* ${command[0]}:a`, "m"))
      }
    }).pipe(Effect.scoped), { tags: "slow", timeout: 60_000 })
})
