/**
 * Follows transfers of `examples/wallet` from their callers to the webhook, on three processes.
 *
 * @module-tag long/faults
 */
import { assert, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import { cpSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Receipt, type Row, Transferred } from "../../examples/wallet/wallet.ts"
import * as Servers from "./walletServers.ts"

const { ask, insist, until, users } = Servers
const opening = 1_000_000

/** Makes version 5 from a copy of the example, with a new field in its state. */
const nextRelease = Effect.flatMap(Servers.projectWith(Servers.root), (directory) => {
  for (const path of [directory, join(directory, "released")]) cpSync(Servers.example, path, { recursive: true })
  const edit = (file: string, from: string | RegExp, to: string) => {
    const source = readFileSync(join(directory, file), "utf8")
    const edited = source.replace(from, to)
    assert.notStrictEqual(edited, source, String(from))
    writeFileSync(join(directory, file), edited)
  }
  edit("wallet.ts", "import ", `import { Wallet as Released } from "./released/wallet.ts"\nimport `)
  edit("wallet.ts", "version: 4, previous: WalletV3", "version: 5, previous: Released")
  edit(
    "handlers.ts",
    `{ Version3Live } from "./version3.ts"`,
    `{ WalletLive as Version3Live } from "./released/handlers.ts"`
  )
  edit("handlers.ts", "transfers: Schema.Int", "transfers: Schema.Int, currency: Schema.String")
  edit("handlers.ts", "Table.empty(),", `Table.empty(), currency: "EUR",`)
  edit(
    "handlers.ts",
    /state: \(\{ accounts, transfers \}\) => \(\{.*?\n {2}\}\)/s,
    `state: (old) => ({ ...old, currency: "EUR" })`
  )
  return Servers.bundle(join(directory, "main.ts"))
})

interface Sent {
  readonly call: { readonly user: string; readonly key: string; readonly body: { to: string; cents: number } }
  readonly reply: Servers.Reply
}

interface Load {
  readonly sent: Array<Sent>
  timeouts: number
  isOver: boolean
}

/** Sends each transfer to two servers at once. All users have the same keys. */
const caller = Effect.fnUntraced(function*(servers: Servers.Servers, load: Load, user: string, to: string) {
  for (let n = 1; n <= 1000 && !load.isOver; n++) {
    const call = { user, key: `transfer-${n}`, body: { to, cents: n % 5 === 0 ? 10 * opening : n } }
    const send = (first: number) => insist(servers, "/transfers", call, first, () => load.timeouts++)
    const [reply, again] = yield* Effect.all([send(n), send(n + 1)], { concurrency: 2 })
    assert.deepStrictEqual(again, reply)
    assert.strictEqual(reply[0], n % 5 === 0 ? 409 : 200)
    load.sent.push({ call, reply })
    yield* Effect.sleep("100 millis")
  }
})

const faults = Effect.fnUntraced(function*(servers: Servers.Servers, load: Load) {
  const { receiver } = servers
  const rises = (count: () => number, by: number) =>
    Effect.flatMap(Effect.sync(count), (before) => until(() => count() >= before + by))
  const progress = rises(() => load.sent.length, 3 * users.length)
  const restart = (i: number, signal: NodeJS.Signals, program?: string) =>
    Effect.all([servers.stop(i, signal), servers.start(i, program), progress])
  yield* progress
  yield* restart(yield* servers.leader, "SIGKILL")

  // The requests that their callers give up stay in the log, and are applied after the stall.
  yield* servers.setStall(true)
  yield* rises(() => load.timeouts, 2 * users.length)
  yield* servers.setStall(false)
  yield* progress

  const next = yield* nextRelease
  const leader = yield* servers.leader
  receiver.answer = "none"
  yield* until(() => receiver.failed > 0)
  receiver.answer = 503
  for (const step of [1, 2]) yield* restart((leader + step) % 3, "SIGTERM", next)
  // Only the webhook's time limit ends the first request.
  yield* until(() => receiver.failed > 1)

  // The backlog must outlast its leader and the switch of versions.
  yield* restart(leader, "SIGKILL", next)
  yield* ask(`${servers.endpoints[0]}/v1/status`).pipe(
    Effect.filterOrFail(([, status]) => Object(status).ownMachines[0].version === 5),
    Effect.retry(Schedule.spaced("50 millis"))
  )
  receiver.answer = 204
  yield* progress
  load.isOver = true
})

const eventOf = ({ call: { body, user }, reply: [, receipt] }: Sent) =>
  Transferred.make({ id: Schema.decodeUnknownSync(Receipt)(receipt).id, from: user, ...body })

const withoutTime = ({ cents, from, id, to }: Omit<Row, "atMs">) => Transferred.make({ id, from, to, cents })

it.live(
  "each transfer counts once and reaches the webhook, through faults and a deployment",
  () =>
    Effect.gen(function*() {
      const servers = yield* Servers.make(3, yield* Servers.bundle(Servers.main))
      const load: Load = { sent: [], timeouts: 0, isOver: false }
      for (const user of users) yield* insist(servers, "/deposits", { user, key: "opening", body: { cents: opening } })

      const callers = users.map((user, i) => caller(servers, load, user, users[i + 1] ?? users[0]))
      yield* Effect.all([faults(servers, load), ...callers], { concurrency: "unbounded" })

      for (const [i, { call, reply }] of load.sent.entries()) {
        assert.deepStrictEqual(yield* insist(servers, "/transfers", call, i), reply)
      }
      const events = load.sent.filter(({ reply }) => reply[0] === 200).map(eventOf).toSorted((a, b) => a.id - b.id)
      assert.deepStrictEqual(events.map(({ id }) => id), Arr.range(1, events.length))
      for (const user of users) {
        const total = (side: "from" | "to") =>
          events.reduce((sum, one) => one[side] === user ? sum + one.cents : sum, 0)
        assert.deepStrictEqual(yield* insist(servers, "/balance", { user }), [
          200,
          opening + total("to") - total("from")
        ])
        const rows = (yield* Servers.statementOf(servers, user)).map(withoutTime)
        assert.deepStrictEqual(rows.toReversed(), events.filter(({ from, to }) => from === user || to === user))
      }
      const { accepted } = servers.receiver
      yield* until(() => accepted.some(({ id }) => id === events.length))
      assert.deepStrictEqual(Arr.dedupe(accepted).map(withoutTime), events)
    }),
  180_000
)
