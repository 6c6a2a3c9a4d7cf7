/** Tests a reload of tokens whose file has the wrong mode, as it often has after `mv`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { chmodSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Security from "../../../src/server/security/Security.ts"
import * as ClusterSettings from "../../../src/server/settings/ClusterSettings.ts"
import { directory } from "../../cli/titan.ts"
import { withLog } from "../../layers/peerNode.ts"

const kept = Tokens.create("kept", "read")
const deleted = Tokens.create("deleted", "read")
const added = Tokens.create("added", "read")

describe("a reload revokes a deleted token", () => {
  it.effect.each(
    [
      ["read the file, and takes a new token", 0o644, true],
      ["change the file, but takes no new token", 0o664, false]
    ] as const
  )("if others may %s", ([, mode, isTaken]) =>
    withLog((lines) =>
      Effect.gen(function*() {
        const path = join(yield* directory, "tokens")
        writeFileSync(path, `${kept.line}\n${deleted.line}\n`, { mode: 0o600 })
        const peers = ["n1=http://127.0.0.1:7101"]
        const cluster = ClusterSettings.parse({
          id: "n1",
          listen: undefined,
          peers,
          cluster: "titan",
          join: [],
          isTls: false
        })
        assert("value" in cluster)
        const { follow, tokens } = yield* Security.open(cluster.value, { tokens: path })
        yield* Effect.forkScoped(follow, { startImmediately: true })
        writeFileSync(path, `${kept.line}\n${added.line}\n`)
        const reloadWith = Effect.fnUntraced(function*(newMode: number) {
          chmodSync(path, newMode)
          process.emit("SIGHUP", "SIGHUP")
          yield* Effect.repeat(Queue.take(lines), { until: ({ text }) => /cannot reload|were read again/.test(text) })
          return [kept, deleted, added].map(({ token }) => tokens?.grantOf(`Bearer ${token}`) !== undefined)
        })
        assert.deepStrictEqual(yield* reloadWith(mode), [true, false, isTaken])
        assert.deepStrictEqual(yield* reloadWith(mode), [true, false, isTaken])
        assert.deepStrictEqual(yield* reloadWith(0o600), [true, false, true])
      })
    ))
})
