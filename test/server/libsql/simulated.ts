/** Streams of libSQL on a server in memory, whose clock the test drives. */
import * as Effect from "effect/Effect"
import { join } from "node:path"
import * as Store from "../../../src/features/KeyValueStore.ts"
import * as Access from "../../../src/features/sql/client/Access.ts"
import * as Database from "../../../src/features/sql/Database.ts"
import { noResult, type StatementResult } from "../../../src/features/sql/model/Messages.ts"
import * as Machine from "../../../src/features/sql/server/Machine.ts"
import type { LocalDatabase } from "../../../src/features/sql/server/reads/LocalDatabase.ts"
import type { Lent } from "../../../src/features/sql/server/replica/ReadSnapshots.ts"
import { Connection } from "../../../src/server/libsql/Connection.ts"
import { LibsqlError } from "../../../src/server/libsql/Errors.ts"
import { Stream } from "../../../src/server/libsql/Stream.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import * as Titan from "../../cli/titan.ts"

export const startWith = Effect.fnUntraced(function*(options: Partial<Machine.Options>) {
  const directory = yield* Titan.directory
  let local: LocalDatabase | undefined
  const onOpen = (opened: LocalDatabase): void => void (local = opened)
  const machine = Machine.layer({ ...options, path: join(directory, "shop.db"), isInThread: true, onOpen })
  const stateMachine = Store.layerWithMachines({ "sql.shop": machine })
  const { client } = yield* TestCluster.make({ size: 1, seed: 1, stateMachine })
  const direct = Access.make(client, "shop")
  const sent = { runs: 0 }
  const run: Access.Access["run"] = (...request) => {
    sent.runs++
    return direct.run(...request)
  }
  const lent: Array<Lent> = []
  const snapshot: LocalDatabase["snapshot"] = (...given) =>
    Effect.tap((local as LocalDatabase).snapshot(...given), (one) => Effect.sync(() => lent.push(one)))
  const endSnapshots = Effect.forEach(lent, (one) => typeof one === "string" ? Effect.void : one.close)
  const open = (changed: Partial<LocalDatabase> = {}): Stream => {
    const server = { database: () => local && { ...local, snapshot, ...changed }, isStopping: () => false }
    const state = { changes: 0, lastInsertRowid: 0, hasForeignKeys: true }
    return new Stream(new Connection({ ...direct, run }, state, server))
  }
  return { directory, endSnapshots, open, sent, shop: Database.make(client, "shop") }
})

export const start = startWith({})

export const execute = (stream: Stream, sql: string): Effect.Effect<StatementResult, LibsqlError> =>
  Effect.flatMap(
    stream.batch([{ stmt: { sql } }]),
    ([ending = noResult]) => ending instanceof LibsqlError ? Effect.fail(ending) : Effect.succeed(ending)
  )
