import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Security from "../../../src/server/security/Security.ts"
import * as ClusterSettings from "../../../src/server/settings/ClusterSettings.ts"
import * as Titan from "../../cli/titan.ts"
import { withLog } from "../../layers/peerNode.ts"

it.effect("tokens stay valid at a reload if only a comment is not UTF-8, but such a file stops a start", () =>
  withLog((lines) =>
    Effect.gen(function*() {
      const path = join(yield* Titan.directory, "tokens")
      const root = Tokens.create("root", "admin")
      writeFileSync(path, `${root.line}\n`, { mode: 0o600 })
      const peers = ["n1=http://127.0.0.1:7101"]
      const cluster = ClusterSettings.parse({ id: "n1", listen: "127.0.0.1:7101", peers, cluster: "titan", join: [] })
      assert("value" in cluster)
      const open = Security.open(cluster.value, { tokens: path })
      const { follow, tokens } = yield* open
      yield* Effect.forkScoped(follow, { startImmediately: true })
      yield* Queue.clear(lines)
      writeFileSync(path, `# Jürgen\n${root.line}\n`, "latin1")
      process.emit("SIGHUP", "SIGHUP")
      assert.include((yield* Queue.take(lines)).text, "an invalid line of the tokens")
      assert.include((yield* Queue.take(lines)).text, "the tokens were read again")
      assert.isDefined(tokens?.grantOf(`Bearer ${root.token}`))
      assert.include((yield* Effect.flip(open)).message, "save it as UTF-8")
    })
  ))
