/**
 * A server of the latest release answers a client that sends the spans of its callers.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as Titan from "../cli/titan.ts"
import { recording } from "../fixtures/spans.ts"
import { describeWith } from "../tools/describeWith.ts"
import { build, latest, programOf } from "./releases.ts"
import { isReady } from "./VersionedCluster.ts"

describeWith(["the git history"], "a client with a tracer", () => {
  it.live(`writes and reads on a server of ${latest.name}`, () =>
    Effect.gen(function*() {
      yield* build(latest)
      const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
      const flags = ["--id", "n1", "--data-dir", yield* Titan.directory, "--peer", `n1=${url}`]
      const server = yield* Titan.start(["serve", ...flags], { program: programOf(latest) })
      yield* server.printed(isReady)
      // Without sessions, a write fails if the server closes the connection or cancels the call.
      const services = yield* Layer.build(RaftClientHttp.layer({ endpoints: [url], sessions: false }))
      const store = KeyValueClient.make(Context.get(services, RaftClient))
      const { inSpan } = recording()
      yield* Effect.forEach(["a", "b", "c"], (key) => inSpan(key)(store.put(key, key)), { concurrency: "unbounded" })
      for (const consistency of ["linearizable", "stale"] as const) {
        const found = yield* inSpan(consistency)(store.get("c", { consistency }))
        assert.strictEqual(Option.getOrThrow(found).text(), "c")
      }
    }), 300_000)
})
