/** Small services with a typical mistake each. With `isRight`, each is its corrected twin. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../src/features/sql/Database.ts"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import { KeyValueClient, type Service as Store } from "../../../src/layers/kv/KeyValueClient.ts"
import * as Simulation from "../../../src/testing/Simulation.ts"
import { shop } from "../shop.ts"

type Service<W> = Simulation.Service<W, never>

const numberAt = (store: Store, key: string) =>
  Effect.map(store.schema(Schema.Int).get(key), Option.getOrElse(() => ({ value: 0, revision: 0 })))

const unique = (all: ReadonlyArray<number>): true | string => {
  const twice = all.find((one, at) => all.indexOf(one) !== at)
  return twice === undefined || `${twice} occurs twice`
}

/** Writes to another system under a lock. That system must refuse the tokens of former holders. */
export const ledger = (isRight: boolean, options?: Lock.Options): Service<Array<number>> => ({
  world: () => [],
  layer: () => Layer.empty,
  request: (tokens) =>
    Lock.withLock("ledger", ({ token }) =>
      Effect.sync(() => {
        if (!isRight || token >= Math.max(...tokens)) tokens.push(token)
      }), options),
  rules: { "no former holder writes": (tokens) => tokens.every((token, at) => token >= (tokens[at - 1] ?? 0)) }
})

const tickets = (isRight: boolean): Service<Array<number>> => ({
  world: () => [],
  layer: () => Layer.empty,
  request: Effect.fnUntraced(function*(sold) {
    const store = yield* KeyValueClient
    const { revision, value } = yield* numberAt(store, "ticket")
    yield* store.put("ticket", String(value + 1), isRight ? { ifRevision: revision } : {})
    sold.push(value + 1)
  }),
  rules: { "no ticket is sold twice": unique }
})

const orders = JobQueue.make({ name: "orders", payload: Schema.Int })

/** The payment provider drops a charge whose key it knows. */
const payments = (isRight: boolean): Service<Map<string | symbol, number>> => ({
  world: () => new Map(),
  layer: (charges) =>
    Layer.effectDiscard(
      Effect.flatMap(orders, (queue) =>
        Effect.forkScoped(queue.workflow(Effect.fnUntraced(function*(order, job) {
          const charge = (key?: string) => Effect.sync(() => void charges.set(key ?? Symbol(), order))
          yield* isRight ? job.step("charge", ({ key }) => charge(key)) : charge()
          yield* job.step("ship", Effect.log("ships", order))
        }))))
    ),
  request: (_, { id }) => Effect.flatMap(orders, (queue) => queue.add(id)),
  rules: { "no order is charged twice": (charges) => unique([...charges.values()]) }
})

export const bookings = (isRight: boolean): Service<Set<string>> => ({
  world: () => new Set(),
  layer: () => Layer.empty,
  request: (refunded, { id }) =>
    Effect.tapError(KeyValueClient.use((store) => store.put(`booking/${id}`, "paid")), (error) =>
      Effect.sync(() => {
        if (!isRight || "outcome" in error && error.outcome === "not-applied") refunded.add(`booking/${id}`)
      })),
  rules: {
    "no refunded booking exists": Effect.fnUntraced(function*(refunded) {
      const { items } = yield* (yield* KeyValueClient).list("booking/")
      return items.find(({ key }) => refunded.has(key))?.key ?? true
    })
  }
})

/** Some requests revoke a token, and the others present the token that was revoked last. */
const logins = (isRight: boolean): Service<{ revoked?: number; admitted?: number }> => ({
  world: () => ({}),
  layer: () => Layer.empty,
  request: Effect.fnUntraced(function*(world, { draws, id }) {
    const store = yield* KeyValueClient
    const token = world.revoked
    if (token === undefined || draws.happens(0.5)) {
      yield* store.put(`revoked/${id}`, "")
      world.revoked = id
    } else if (Option.isNone(yield* store.get(`revoked/${token}`, isRight ? {} : { consistency: "stale" }))) {
      world.admitted = token
    }
  }),
  rules: { "no revoked token is admitted": ({ admitted }) => admitted === undefined || `token ${admitted} got in` }
})

/** The leader numbers a batch every second. Only the store of its term refuses a deposed leader. */
const batches = (isRight: boolean): Service<undefined> => ({
  world: () => undefined,
  layer: () =>
    Layer.effectDiscard(Effect.forkScoped(
      Election.whileElected(
        "batcher",
        Effect.fnUntraced(function*(term) {
          const store = isRight ? term.store : yield* KeyValueClient
          const next = Effect.flatMap(numberAt(store, "batch"), ({ value }) => store.put("batch", String(value + 1)))
          return yield* Effect.forever(Effect.andThen(next, Effect.sleep("1 second")))
        })
      ).pipe(Effect.ignore, Effect.forever)
    )),
  request: () => Election.leader("batcher"),
  rules: {
    "each batch has the next number": Effect.fnUntraced(function*() {
      const found = yield* (yield* KeyValueClient).schema(Schema.Int).get("batch")
      const { value, version } = Option.getOrElse(found, () => ({ value: 0, version: 0 }))
      return value === version || `${version} batches have ${value} numbers`
    })
  }
})

const invoices = (isRight: boolean): Service<Array<number>> => ({
  databases: { books: { migrations: { "1.sql": "create table invoices (number integer)" } } },
  world: () => [],
  layer: () => Layer.empty,
  request: Effect.fnUntraced(function*(issued) {
    const books = yield* Database.named("books")
    const issue = Effect.fnUntraced(function*(sql: Pick<Database.Transaction, "get" | "run">) {
      const row = yield* sql.get<{ last: number | null }>("select max(number) as last from invoices")
      const number = (row?.last ?? 0) + 1
      yield* sql.run("insert into invoices values (?)", [number])
      return number
    })
    issued.push(yield* isRight ? books.transaction(issue) : issue(books))
  }),
  rules: { "no invoice number is used twice": unique }
})

const transfers = (isRight: boolean): Service<undefined> => ({
  world: () => undefined,
  layer: () => Layer.empty,
  request: Effect.fnUntraced(function*(_, { id }) {
    const store = yield* KeyValueClient
    if (isRight) yield* store.txn(Txn.all(Txn.put(`entry/${id}/from`, "-5"), Txn.put(`entry/${id}/to`, "5")))
    else yield* Effect.andThen(store.put(`entry/${id}/from`, "-5"), store.put(`entry/${id}/to`, "5"))
  }),
  rules: {
    "the entries balance": Effect.fnUntraced(function*() {
      const { items } = yield* (yield* KeyValueClient).schema(Schema.Int).range("entry/")
      return items.reduce((sum, { value }) => sum + value, 0) === 0
    })
  }
})

/** Another program repeats an interrupted run, so the bank must drop a second payout. */
const payouts = (isRight: boolean): Service<Array<number>> => ({
  world: () => [],
  layer: (nights) => {
    const pay = ({ at }: CronJob.Run) =>
      Effect.sync(() => {
        if (!isRight || !nights.includes(at.getTime())) nights.push(at.getTime())
      })
    return Layer.effectDiscard(Effect.forkScoped(CronJob.run("payout", "0 3 * * *", pay, { restarts: 1 })))
  },
  request: () => Effect.void,
  rules: { "no night is paid twice": unique }
})

const mistake = <W, S>(
  name: string,
  seed: number,
  property: RegExp,
  service: (isRight: boolean) => Simulation.Service<W, S>
) => ({
  name,
  seed,
  property,
  check: (isRight: boolean, options: Simulation.ServiceOptions) => Simulation.checkService(service(isRight), options)
})

export const mistakes = [
  mistake("an ignored fencing token", 1, /former holder/, ledger),
  mistake("a read and then a write without a condition", 1, /sold twice/, tickets),
  mistake("an email outside of its job", 1, /gets an email/, shop),
  mistake("a charge outside of its step", 1, /charged twice/, payments),
  mistake("an unknown outcome taken as not applied", 1, /refunded booking/, bookings),
  mistake("a stale read taken as fresh", 1, /revoked token/, logins),
  mistake("a deposed leader that still writes", 4, /next number/, batches),
  mistake("a select and an insert outside of a transaction", 1, /used twice/, invoices),
  mistake("two writes without a transaction", 1, /balance/, transfers),
  mistake("a nightly job that can't be repeated", 1, /paid twice/, payouts)
]
