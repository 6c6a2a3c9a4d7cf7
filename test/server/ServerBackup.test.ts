/** Backups of a program whose server has its own state machine, made by `titan` and over HTTP. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Server from "../../src/server/Server.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import { directory, runHere } from "../cli/titan.ts"
import { quietly } from "../layers/storageDirectory.ts"
import { freePorts } from "../processes/LocalCluster.ts"

const Total = StateMachine.make({
  command: Schema.Int,
  result: Schema.Int,
  query: Schema.Literal("total"),
  answer: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, add) => ({ state: total + add, result: total + add }),
  respond: (total) => total
})

describe("a server with its own state machine", () => {
  it.live("can be backed up and restored", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const root = yield* directory
      const url = `http://127.0.0.1:${port}`
      const backup = join(root, "backup")
      const options = { id: "n1", peers: { n1: url }, stateMachine: Total.layer }
      const saving = Effect.gen(function*() {
        yield* Total.on(yield* RaftClient).propose(42)
        for (const consistency of ["follower", "stale"]) {
          const saved = yield* runHere(["snapshot", "save", backup, "--endpoint", url, "--consistency", consistency])
          assert.strictEqual(saved.code, 0, saved.stderr)
        }
        const response = yield* Effect.promise(() => fetch(`${url}/v1/snapshot`))
        assert.strictEqual(response.status, 200)
        writeFileSync(backup, new Uint8Array(yield* Effect.promise(() => response.arrayBuffer())))
      })
      yield* Effect.provide(saving, Server.layer({ ...options, directory: join(root, "n1") }))

      const status = yield* runHere(["snapshot", "status", backup, "--json"])
      assert.strictEqual(status.code, 0, status.stderr)
      assert.deepInclude(JSON.parse(status.stdout), { keys: null, revision: null, checksum: "ok" })
      const restored = join(root, "restored")
      const args = ["snapshot", "restore", backup, "--id", "n1", "--data-dir", restored, "--peer", `n1=${url}`]
      const done = yield* runHere(args)
      assert.strictEqual(done.code, 0, done.stderr)
      assert.include(done.stdout, "Start your program")
      const reading = Effect.flatMap(RaftClient, (client) => Total.on(client).read("total"))
      assert.strictEqual(yield* Effect.provide(reading, Server.layer({ ...options, directory: restored })), 42)
    }).pipe(quietly), { tags: "slow" })
})
