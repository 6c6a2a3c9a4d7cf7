/**
 * Follows an operator from a failing consumer to its drop, on a server with tokens.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Redacted from "effect/Redacted"
import * as Schedule from "effect/Schedule"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Server from "../../../src/server/Server.ts"
import { single } from "../../server/singleServer.ts"
import { Till, TillLive } from "../../services/procedures/till.ts"
import * as Titan from "../titan.ts"

const admin = Tokens.create("operator", "admin")
const writer = Tokens.create("writer", "write")

/** Starts a server whose consumer `mail` always fails. */
const start = Effect.fnUntraced(function*(alone: boolean) {
  const server = yield* single
  const tokens = join(yield* Titan.directory, "tokens")
  writeFileSync(tokens, `${admin.line}\n${writer.line}\n`, { mode: 0o600 })
  const options = { ...server, tokens, token: Redacted.make(writer.token), backlogBytesMax: 1000 }
  const serving = alone
    ? Server.layer({ ...options, stateMachine: TillLive.layer })
    : Server.layer({ ...options, machines: { till: TillLive } })
  const services = yield* Till.layerClient({ alone }).pipe(Layer.provide(serving), Layer.build)
  const consumer = yield* Till.layerConsumer("mail", { start: "oldest" }, () => Effect.fail("no\u001b[2J\u009b\nmail"))
    .pipe(Layer.launch, Effect.provide(services), Effect.forkScoped)
  const url = server.peers.n1
  const titan = (line: string, { token } = admin) =>
    Titan.runHere(line.split(" "), { TITAN_ENDPOINTS: url, TITAN_TOKEN: token, TITAN_TIMEOUT_MS: "30000" })
  const statusWith = (text: string) =>
    Effect.repeat(Effect.map(titan("status"), ({ stdout }) => stdout), {
      until: (stdout) => stdout.includes(text),
      schedule: Schedule.spaced(50),
      times: 400
    })
  return { url, consumer, titan, statusWith, till: yield* Effect.provide(Till.client, services) }
})

it.live.each([false, true])(
  "an operator sees a failing consumer and drops it; the machine runs alone: %s",
  (alone) =>
    Effect.gen(function*() {
      const { consumer, statusWith, till, titan, url } = yield* start(alone)
      yield* statusWith("CONSUMER")
      yield* till.Pay({ order: "a", cents: 1 })
      yield* till.Emit({ events: ["b".repeat(1000)] })
      const { message } = yield* Effect.flip(till.Emit({ events: ["c"] }))
      const advised = /run: titan (machine drop-consumer[ \w]+)/.exec(message)?.[1] ?? assert.fail(message)

      const status = yield* statusWith("u001b")
      assert.match(status, /^(?:till|-) +mail +2 +[\d.]+ KiB +1000 bytes +\d+ +.*no\\u001b\[2J\\u009b\\nmail$/m)
      assert.include(status, "keeps 1 idempotency key\n")
      assert.include(status, `To give up its events, run titan ${advised}`)
      const json = (yield* titan("status --json")).stdout
      assert.notMatch(json, /\p{Cc}/u)
      assert.include(JSON.parse(json)[0].status.ownMachines[0].consumers[0].error, "no\u001b[2J\u009b\nmail")

      const headers = { authorization: `Bearer ${writer.token}` }
      const metrics = yield* Effect.promise(async () => (await fetch(`${url}/metrics`, { headers })).text())
      const machine = `machine="${alone ? "state machine" : "till"}"`
      assert.include(metrics, `titan_idempotency_keys{${machine}} 1\n`)
      const values = { backlog_events: "2", backlog_bytes: "1\\d{3}", backlog_max_bytes: "1000", failures: "[1-9]\\d*" }
      for (const [name, value] of Object.entries({ ...values, position_index: "0" })) {
        assert.match(metrics, new RegExp(`^titan_consumer_${name}\\{${machine},consumer="mail"\\} ${value}$`, "m"))
      }

      const refusals = alone
        ? { "till mail": "runs alone", post: "has no consumer post; it has mail" }
        : {
          mail: "the cluster has till",
          "shop mail": "no machine shop; the cluster has till",
          "till post": "has mail"
        }
      for (const [names, text] of Object.entries(refusals)) {
        const { code, stderr } = yield* titan(`machine drop-consumer ${names}`)
        assert.deepStrictEqual([code, stderr.includes(text)], [3, true], stderr)
      }
      assert.strictEqual((yield* titan("machine drop-consumer")).code, 2)
      assert.strictEqual((yield* titan("machine drop-consumer x till mail")).code, 2)
      const forbidden = yield* titan(advised, writer)
      assert.deepStrictEqual([forbidden.code, forbidden.stderr.includes("admin")], [1, true], forbidden.stderr)

      // A consumer that still runs registers again after the drop.
      yield* Fiber.interrupt(consumer)
      const dropped = yield* titan(advised)
      assert.strictEqual(dropped.code, 0, dropped.stderr)
      assert.match(dropped.stdout, /gave up 2 events\n.*it goes on with new events/)
      yield* till.Emit({ events: ["c"] })
      assert.include((yield* titan(advised)).stderr, "has no consumer mail; it has none")
    }).pipe(Effect.provide(Logger.layer([])))
)
