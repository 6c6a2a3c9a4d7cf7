/** @module-tag slow */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import * as Counter from "../../../../src/features/coordination/Counter.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { clientOf, recover, start } from "../../soleServer.ts"
import { quietly, temporaryDirectory } from "../../storageDirectory.ts"

const key = "_titan/counters/invoices/"

/** The transactions of `Counter.next` and `Counter.take` in Titan 0.7.0. */
const oldTransactions: ReadonlyArray<Txn.Txn<unknown, unknown>> = [
  Txn.if(Txn.exists(key)).then(Txn.attach(key, undefined), Txn.get(key)).else(Txn.put(key, "0"), Txn.get(key)),
  Txn.if(Txn.isMissing(key)).then(Txn.put(key, "9")).else(Txn.get(key)),
  Txn.if(Txn.value(key).is("0")).then(Txn.put(key, "9"), Txn.get(key)).else(Txn.get(key))
]

const open = Effect.fnUntraced(function*(directory: string) {
  const server = yield* Effect.acquireRelease(start(directory), ({ stop }) => stop)
  return KeyValueClient.make(yield* clientOf(() => server))
})

it.live("a client of Titan 0.7.0 gets numbers until its cluster is recovered, and is then told to upgrade", () =>
  Effect.gen(function*() {
    const directory = join(yield* temporaryDirectory, "n1")
    yield* Effect.scoped(
      Effect.flatMap(open(directory), (store) => Effect.forEach(oldTransactions, (txn) => store.txn(txn)))
    )
    yield* recover(directory)

    const store = yield* open(directory)
    for (const txn of oldTransactions) {
      const { message } = yield* Effect.flip(store.txn(txn))
      assert.match(message, /^not applied: .*upgrade the client to Titan 0\.8\.0 or later/)
    }
    const taking = Effect.andThen(Counter.take("invoices", 5), Counter.next("invoices"))
    assert.isAbove(yield* Effect.provideService(taking, KeyValueClient.KeyValueClient, store), 1e14)
    yield* store.txn(Txn.if(Txn.exists(key)).then(Txn.put("note", key)))
    yield* store.txn(Txn.if(Txn.exists(key)).then(Txn.delete(key)))
  }).pipe(quietly))
