import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Restore from "../../../../src/layers/storage/backups/Restore.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { copyOf, sourceIn } from "../../../fixtures/replay.ts"
import { open, record, restored } from "../../../layers/recordedCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"

const Cents = Schema.optionalKey(Schema.Int)

/** A machine that keeps its last command as its state. */
const walletOf = (command: Record<string, typeof Cents>, state: Record<string, typeof Cents>) =>
  StateMachine.reducer({
    command: Schema.Struct(command),
    state: Schema.Struct(state),
    initial: {},
    apply: (_, given) => given
  })

const both = { cents: Cents, tip: Cents }
const Wallet = walletOf(both, both)

const startOn = Effect.fnUntraced(function*(source: Restore.Source, machine: typeof Wallet) {
  const { client } = yield* open(yield* restored(source), () => machine.layer)
  return yield* machine.on(client).read()
}, Effect.scoped)

const refusalOf = (source: Restore.Source, machine: typeof Wallet) =>
  Effect.map(Effect.flip(startOn(source, machine)), ({ message }) => message)

describe("a machine that runs without the store, after a restore", () => {
  it.live("refuses a backup if its state lacks a field with data, and otherwise starts", () =>
    Effect.gen(function*() {
      const cluster = yield* record(() => Wallet.layer)
      yield* Wallet.on(cluster.client).propose({ cents: 500 })
      const backup = yield* cluster.backup
      assert.match(yield* refusalOf(backup, walletOf(both, { tip: Cents })), /only in part.*cents.*Nothing was changed/)
      assert.deepStrictEqual(yield* startOn(backup, walletOf(both, { cents: Cents, more: Cents })), { cents: 500 })
    }).pipe(quietly))

  it.live("refuses an archive if its commands lack a field with data, and otherwise starts", () =>
    Effect.gen(function*() {
      const cluster = yield* record(() => Wallet.layer)
      const wallet = Wallet.on(cluster.client)
      yield* wallet.propose({})
      const backup = yield* cluster.backup
      yield* wallet.propose({ cents: 500 })
      const archive = cluster.upTo(backup)
      assert.match(yield* refusalOf(archive, walletOf({ tip: Cents }, both)), /only in part.*cents/)
      assert.deepStrictEqual(yield* startOn(archive, walletOf({ cents: Cents }, both)), { cents: 500 })
    }).pipe(quietly))

  it.live("reads the schema of the state from the fixture reminders-1", () =>
    Effect.gen(function*() {
      const backup = yield* sourceIn(yield* copyOf("reminders-1"))
      assert.match(yield* refusalOf(backup, Wallet), /only in part.*sent/)
    }).pipe(quietly))
})
