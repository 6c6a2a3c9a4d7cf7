/**
 * The release of level 4 sorts keys in its snapshots, so its servers may differ in order.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { join } from "node:path"
import * as Current from "../../src/index.ts"
import { describeWith } from "../tools/describeWith.ts"
import { freePorts } from "./LocalCluster.ts"
import { build, withPages } from "./releases.ts"
import { temporaryDirectory } from "./withCluster.ts"

const ids = ["n1", "n2", "n3"]

const start = Effect.fnUntraced(
  function*(titan: typeof Current, id: string, root: string, port: number, name?: string) {
    const keys = titan.StateMachine.make({
      command: Schema.String,
      result: Schema.Void,
      query: Schema.Void,
      answer: Schema.String,
      state: Schema.Record(Schema.String, Schema.Boolean),
      initial: {},
      apply: (state, key) => ({ state: { ...state, [key]: true }, result: undefined }),
      respond: (state) => Object.keys(state).join(" ")
    })
    const scope = yield* Scope.fork(yield* Effect.scope)
    const options = {
      id,
      peers: Object.fromEntries(ids.map((one, i) => [one, `http://127.0.0.1:${port + i}`])),
      directory: join(root, id),
      client: { deadlineMs: 30_000 },
      settings: titan === Current ? { compareIntervalMs: 200 } : {}
    }
    const layer = name === undefined
      ? titan.Server.layer({ ...options, stateMachine: keys.layer })
      : titan.Server.layer({ ...options, machines: { [name]: keys } })
    const services = yield* Layer.buildWithScope(layer, scope)
    const node = Context.get(services, titan.RaftNode.RaftNode)
    const { propose } = keys.on(Context.get(services, titan.RaftClient.RaftClient), name)
    const read = keys.on(node, name).read(undefined, { consistency: "follower" })
    return { id, node, propose, read, stop: Scope.close(scope, Exit.void) }
  }
)

const patiently = { schedule: Schedule.spaced(100), times: 300 }

describeWith(["the git history"], "comparisons after an upgrade", () => {
  it.live.each([{ name: undefined }, { name: "keys" }])("raise no alarm, and end in one order ($name)", ({ name }) => {
    const lines: Array<string> = []
    return Effect.gen(function*() {
      yield* build(withPages)
      const released: typeof Current = yield* Effect.promise(() => import(join(withPages.directory, "dist/index.js")))
      const root = yield* temporaryDirectory
      const port = yield* freePorts(3)
      const old = yield* Effect.forEach(ids, (id) => start(released, id, root, port, name), { concurrency: 3 })
      const first = old[0] ?? assert.fail("no server")
      for (const key of "zma") yield* first.propose(key)
      yield* Effect.retry(first.read, patiently)
      yield* first.node.takeSnapshot
      yield* Effect.forEach(old, ({ stop }) => stop, { concurrency: 3 })
      const servers = yield* Effect.forEach(ids, (id) => start(Current, id, root, port, name), { concurrency: 3 })
      for (const { id, propose } of servers) yield* propose(id)
      const agreed = yield* Effect.forEach(servers, ({ node, read }) => Effect.all({ keys: read, status: node.status }))
        .pipe(
          Effect.filterOrFail((all) =>
            all.every(({ keys, status }) => keys === all[0]?.keys && status.comparison?.index === status.lastLogIndex)
          ),
          Effect.retry(patiently)
        )
      for (const { keys } of agreed) assert.sameMembers(keys.split(" "), ["z", "m", "a", ...ids])
      assert.isNotEmpty(lines.filter((line) => line.includes("another order")))
      assert.isEmpty(lines.filter((line) => line.includes("differ")))
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])))
  }, 180_000)
})
