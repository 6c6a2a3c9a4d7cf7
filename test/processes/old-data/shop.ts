/** Uses the store, jobs, a database and a plain machine, as far as a release has them. */
import assert from "node:assert/strict"
import { flushCompileCache } from "node:module"
import type { TitanClient } from "../../../src/promise.ts"
import { type Application, deadlineMs, type Opened, promisesOf, tailText } from "./Application.ts"
import * as Jobs from "./shopJobs.ts"
import * as Keys from "./shopKeys.ts"
import * as Steps from "./shopSteps.ts"

interface Receipt {
  readonly batch: string
  readonly keys: Keys.Receipt
  readonly rows: Rows | undefined
}

const ledger = {
  initial: { lines: new Array<string>() },
  apply: (state: { lines: Array<string> }, line: string) => state.lines.push(line),
  query: (state: { lines: Array<string> }) => state.lines
}

interface Rows {
  readonly revision: number
  readonly all: ReadonlyArray<unknown>
}

/** A replay of statements must repeat the random values and the time. */
const storeRows = async (titan: TitanClient, table: string): Promise<Rows> => {
  const shop = titan.database("shop")
  await shop.migrate(`create table ${table} (
    id integer primary key autoincrement, n, token default (hex(randomblob(450))), at default current_timestamp)`)
  const { revision } = await shop.run(`insert into ${table} (n) values (0)`)
  await shop.run(`update ${table} set n = n + 1`)
  await shop.transaction(async (tx) => {
    await tx.run(`insert into ${table} (n) values (2)`)
    await tx.add(titan.queue<string>("receipts"), table)
  })
  return { revision, all: await shop.all(`select * from ${table}`) }
}

const checkRows = async (titan: TitanClient, table: string, rows: Rows, isRestored: boolean): Promise<void> => {
  const shop = titan.database("shop")
  assert.deepEqual(await shop.all(`select * from ${table}`), rows.all)
  assert.equal((await shop.run(`insert into ${table} (n) values (3)`)).lastInsertRowid, 3)
  if (isRestored) return
  const changes: Array<unknown> = []
  for await (const { after } of shop.watch(table, { from: rows.revision })) {
    if (changes.push(after?.["n"]) === 4) break
  }
  assert.deepEqual(changes, [0, 1, 2, 3])
}

const check = async (titan: TitanClient, opened: Opened<Receipt>): Promise<void> => {
  const { hasTail, isRestored, receipts, release } = opened
  const batches = receipts.map(({ batch }) => batch)
  assert.equal((await titan.get("tail"))?.text(), hasTail ? tailText : undefined)
  for (const { batch, keys, rows } of receipts) {
    await Keys.check(titan, batch, keys, opened)
    if (rows !== undefined) await checkRows(titan, `${batch}_orders`, rows, isRestored)
    await Jobs.checkStates(titan, batch, release)
  }
  if (release.level >= 3) assert.equal((await titan.queue("receipts").counts()).waiting, receipts.length)
  const lines = release.level >= 2 ? batches : []
  assert.deepEqual(await titan.machine("ledger").read(null), lines)
  assert.equal(await titan.machine("ledger").propose("new"), lines.length + 1)

  // The leases of the killed workers would last for an hour.
  for (const { id } of await titan.leases.list()) await titan.leases.revoke(id)
  await Promise.all(
    batches.flatMap((batch) => [Jobs.finish(titan, batch, release), Steps.finish(titan, batch, release)])
  )
}

export const application: Application<Receipt> = {
  name: "shop",
  levelOf: ({ level }) => level,
  serve: async (version, options) => {
    // Earlier releases have no `serve`, so their command line takes the arguments of this process.
    if (version.level < 2) return import(`${version.directory}/dist/main.js`)
    const { serve } = await promisesOf(version)
    const databases = version.level >= 3 ? { databases: { shop: {} } } : {}
    const log = (line: object) => void process.stdout.write(`${JSON.stringify(line)}\n`)
    const server = await serve({ ...options, ...databases, machines: { ledger }, log })
    // `serve` has loaded further code.
    flushCompileCache()
    return server.stopped
  },
  connect: async (release, endpoints) => {
    const titan = (await promisesOf(release)).connect({ endpoints, deadlineMs })
    const store = async (batch: string): Promise<Receipt> => {
      const keys = await Keys.store(titan, batch, release, endpoints)
      const rows = release.level >= 3 ? await storeRows(titan, `${batch}_orders`) : undefined
      if (release.level >= 2) await titan.machine("ledger").propose(batch)
      await Jobs.store(titan, batch, release, endpoints)
      await Steps.store(titan, batch, release)
      return { batch, keys, rows }
    }
    return { store, sendTail: () => titan.put("tail", tailText) }
  },
  check: async (version, opened) => {
    await using titan = (await promisesOf(version)).connect({ endpoints: opened.endpoints, deadlineMs })
    await check(titan, opened)
  }
}
