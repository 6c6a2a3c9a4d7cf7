/** @module-tag long/upgrades */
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
import { build, current, latest } from "./releases.ts"
import { temporaryDirectory } from "./withCluster.ts"

const ids = ["n1", "n2", "n3"]

/** Both optional fields are written or hashed otherwise than by 0.3.0. */
const Order = Schema.Struct({
  item: Schema.String,
  note: Schema.optional(Schema.String),
  isPaid: Schema.Boolean.pipe(Schema.withDecodingDefaultKey(Effect.succeed(false)))
})

interface Deployment {
  readonly titan: typeof Current
  readonly root: string
  readonly port: number
  readonly name: string | undefined
  readonly isHeld?: boolean
}

const start = Effect.fnUntraced(function*(id: string, { isHeld, name, port, root, titan }: Deployment) {
  const shop = titan.StateMachine.make({
    command: Schema.String,
    result: Schema.Int,
    query: Schema.Void,
    answer: Schema.Int,
    state: Schema.Array(Order),
    initial: [],
    apply: (orders, item) => ({ state: [...orders, { item, note: undefined, isPaid: false }], result: orders.length }),
    respond: (orders) => orders.length
  })
  const scope = yield* Scope.fork(yield* Effect.scope)
  const options = {
    id,
    peers: Object.fromEntries(ids.map((one, i) => [one, `http://127.0.0.1:${port + i}`])),
    directory: join(root, id),
    client: { deadlineMs: 30_000 },
    settings: { compareIntervalMs: 200 },
    ...(isHeld === true && { holdUpgrades: true })
  }
  const layer = name === undefined
    ? titan.Server.layer({ ...options, stateMachine: shop.layer })
    : titan.Server.layer({ ...options, machines: { [name]: shop } })
  const services = yield* Layer.buildWithScope(layer, scope)
  const { propose } = shop.on(Context.get(services, titan.RaftClient.RaftClient), name)
  return { id, node: Context.get(services, titan.RaftNode.RaftNode), propose, stop: Scope.close(scope, Exit.void) }
})

type Server = Effect.Success<ReturnType<typeof start>>

/** Waits until the server has this level, and its whole log has been compared. */
const comparedAt = ({ node }: Server, level: number) =>
  node.status.pipe(
    Effect.filterOrFail((now) => (now.titanLevel ?? now.level) === level && now.comparison?.index === now.lastLogIndex),
    Effect.retry({ schedule: Schedule.spaced(100), times: 300 })
  )

describeWith(["the git history"], "a held upgrade", () => {
  it.live.each([{ name: undefined }, { name: "shop" }])("goes back to the latest release ($name)", ({ name }) => {
    const lines: Array<string> = []
    return Effect.gen(function*() {
      yield* build(latest)
      const titan: typeof Current = yield* Effect.promise(() => import(join(latest.directory, "dist/index.js")))
      const released: Deployment = { titan, name, root: yield* temporaryDirectory, port: yield* freePorts(3) }
      const servers = yield* Effect.forEach(ids, (id) => start(id, released), { concurrency: 3 })
      let orders = 0
      const deploy = Effect.fnUntraced(function*(deployment: Deployment, finalLevel: number) {
        for (const [i, { id, stop }] of servers.entries()) {
          yield* stop
          const server = yield* start(id, deployment)
          servers[i] = server
          assert.strictEqual(yield* server.propose("tea"), orders++)
          yield* comparedAt(server, id === ids.at(-1) ? finalLevel : latest.level)
          yield* server.node.takeSnapshot
        }
      })
      for (const server of servers) yield* comparedAt(server, latest.level)
      yield* deploy({ ...released, titan: Current, isHeld: true }, latest.level)
      if (current.level > latest.level) {
        for (const { node } of servers) assert.isNotEmpty((yield* node.status).upgradesHeldBy)
      }
      yield* deploy(released, latest.level)
      yield* deploy({ ...released, titan: Current, isHeld: true }, latest.level)
      yield* deploy({ ...released, titan: Current }, current.level)
      assert.isEmpty(lines.filter((line) => line.includes("differ")))
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])))
  }, 180_000)
})
