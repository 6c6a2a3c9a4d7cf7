/** Tests the exit codes of commands that a server refuses. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { serve } from "./singleServer.ts"
import * as Titan from "./titan.ts"

/** Scripts for Titan 0.1.0 rely on each of these codes. */
const codes: ReadonlyArray<readonly [code: number, command: string]> = [
  [1, "put a 1"],
  [1, "list"],
  [1, "delete a"],
  [1, "store"],
  [1, "compact 1"],
  [1, "lease list"],
  [1, "member promote n1"],
  [1, "member remove n1"],
  [1, "doctor"],
  [4, "status"],
  [4, "watch a"],
  [4, "member list"],
  [4, "member replace n1 n2"],
  [4, "machine drop shop --yes"],
  [4, "machine drop-consumer shop mail"],
  [4, "transfer-leader"],
  [4, "snapshot take"]
]

describe("a command whose token no server accepts", () => {
  it.live(
    "has the documented exit code, and says that the token is the reason",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const tokens = join(yield* Titan.directory, "tokens")
        yield* Titan.runHere(["token", "new", "--name", "a", "--role", "admin", "--tokens", tokens])
        const { titan } = yield* serve(["--tokens", tokens])
        // Several commands wait for their whole time limit, so they run together. More than
        // ten would make Node warn about the listeners of stdin.
        const all = yield* Titan.keepingSignals(Effect.forEach(
          codes,
          ([code, command]) =>
            Effect.map(titan(...command.split(" "), "--timeout-ms", "3000"), (ended) => ({ code, command, ended })),
          { concurrency: 8 }
        ))
        for (const { code, command, ended } of all) {
          assert.strictEqual(ended.code, code, `${command}: ${ended.stderr}`)
          if (command !== "doctor") assert.match(ended.stderr, /valid token|accepts this client/, command)
        }
      })),
    { tags: "slow" }
  )
})
