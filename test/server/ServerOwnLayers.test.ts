import { assert, describe, expectTypeOf, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { join } from "node:path"
import * as Server from "../../src/server/Server.ts"
import { RaftNode } from "../../src/services/RaftNode.ts"
import { Storage } from "../../src/services/Storage.ts"
import { Transport } from "../../src/services/Transport.ts"
import { directory } from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { decorated, features, replaced, useFeatures } from "../services/ownLayers.ts"

/** The options of a single server, and of one that joins it. */
const servers = Effect.gen(function*() {
  const port = yield* freePorts(2)
  const path = yield* directory
  const n1 = `http://127.0.0.1:${port}`
  return {
    first: { id: "n1", peers: { n1 }, directory: join(path, "n1") },
    second: { id: "n2", peers: { n2: `http://127.0.0.1:${port + 1}` }, directory: join(path, "n2"), join: [n1] }
  }
})

const startAndStop = (options: object) => Effect.scoped(Layer.build(Server.layer(options as Server.Options)))

const refusalOf = (options: object) => Effect.map(Effect.flip(startAndStop(options)), ({ message }) => message)

describe.each([
  ["decorated", () => decorated, "long/faults"],
  ["replaced", replaced, "slow"]
])("servers with %s Layers", (_, make, tags) => {
  it.live("join, run every feature, redirect, give backups and restart", () =>
    Effect.gen(function*() {
      const { first, second } = yield* servers
      const shared = { ...features, ...make(), client: { deadlineMs: 20_000 } }
      const run = Effect.fnUntraced(function*(count: number) {
        yield* Layer.build(Server.layer({ ...first, ...shared }))
        const services = yield* Layer.build(Server.layer({ ...second, ...shared }))
        yield* Effect.repeat(Context.get(services, RaftNode).status, {
          until: ({ configuration, leaderId }) => leaderId !== undefined && configuration.addresses.has("n2"),
          schedule: Schedule.spaced(20)
        })
        yield* Effect.provide(useFeatures(count), services)
        for (const url of [first.peers.n1, second.peers.n2]) {
          for (const [method, path] of [["PUT", "kv/a"], ["GET", "status"], ["GET", "snapshot"]] as const) {
            const call = Effect.promise(async () => {
              const response = await fetch(`${url}/v1/${path}`, { method })
              return { status: response.status, text: await response.text() }
            })
            const { status, text } = yield* Effect.repeat(call, { while: (one) => one.status === 503 })
            assert.isBelow(status, 300, text)
          }
        }
      }, Effect.scoped)
      yield* run(1)
      yield* run(2)
    }), { tags })
})

describe("the options storage and transport", () => {
  it.live("name their mistakes", () =>
    Effect.gen(function*() {
      const { first } = yield* servers
      const ofOther: typeof decorated.storage = (_, ...others) => replaced().storage("n9", ...others)
      const mistakes = {
        "storage must be a function": { storage: Layer.empty },
        "transport must be a function": { transport: null },
        "storage: the function must return a Layer": { storage: () => ({}) },
        "storage: identity.nodeId must be n1, but is n9": { storage: ofOther },
        "transport: the Layer must provide": { transport: () => Layer.empty },
        "add send, reconfigure, inbound, contacts": { transport: () => Layer.succeed(Transport, {} as never) }
      }
      for (const [text, wrong] of Object.entries(mistakes)) {
        assert.include(yield* refusalOf({ ...first, ...wrong }), text)
      }
    }))

  it.live("can't give a server with data another storage", () =>
    Effect.gen(function*() {
      const { first, second } = yield* servers
      const inFiles = { ...first, directory: second.directory }
      yield* startAndStop({ ...first, ...replaced() })
      yield* startAndStop(inFiles)
      yield* startAndStop({ ...inFiles, ...decorated })
      for (const options of [first, { ...first, ...replaced() }, { ...inFiles, ...replaced() }]) {
        assert.include(yield* refusalOf(options), "belongs to another storage")
      }
    }))

  it("add their errors and requirements to the server's", () => {
    const Hub = Context.Service<"Hub", object>("Hub")
    const layer = Server.layerConfig({
      storage: (_, standard) => Layer.tap(standard, () => Effect.fail("broken" as const)),
      transport: (_, standard) => Layer.tap(standard, () => Effect.andThen(Storage, Hub))
    })
    expectTypeOf<Layer.Services<typeof layer>>().toEqualTypeOf<"Hub">()
    expectTypeOf<Extract<Layer.Error<typeof layer>, string>>().toEqualTypeOf<"broken">()
  })
})
