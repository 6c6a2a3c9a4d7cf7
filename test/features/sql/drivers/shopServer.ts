/** One server with the database `shop`, for all tests of a file. */
import { assert, beforeAll, beforeEach } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { AsyncLocalStorage } from "node:async_hooks"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
// `serve` would load these within the time limit of a hook, which is too short on a busy machine.
import "../../../../src/promise/Serve.ts"
import "../../../../src/features/sql/server/Databases.ts"
import { type Database, serve, type TitanServer } from "../../../../src/promise.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"

export interface ShopServer {
  titan: TitanServer
  shop: Database
  directory: string
}

/** Fills in its result before the first test. Each test begins with only the tables of `schema`. */
export const shopServer = (schema: string): ShopServer => {
  const server = {} as ShopServer
  beforeAll(async () => {
    const directory = mkdtempSync(join(tmpdir(), "titan-drivers-"))
    const peers = { n1: `http://127.0.0.1:${await Effect.runPromise(Effect.scoped(freePorts(1)))}` }
    const databases = { shop: { statementMsMax: 60_000, transactionIdleMs: 1500 } }
    const titan = await serve({
      id: "n1",
      peers,
      directory: join(directory, "n1"),
      databases,
      client: { deadlineMs: 60_000 },
      log: () => {}
    })
    Object.assign(server, { titan, shop: titan.database("shop"), directory })
    return async () => {
      await titan.close()
      rmSync(directory, { recursive: true, force: true })
    }
  }, 60_000)
  beforeEach(async () => {
    const tables = await server.shop.all(
      "select name from sqlite_schema where type = 'table' and name not glob '_titan*' and name not glob 'sqlite_*'"
    )
    await server.shop.migrate(tables.map(({ name }) => `drop table "${name}";`).join("") + schema)
  }, 60_000)
  return server
}

/** Runs a function as another request would: outside of the caller's transaction. */
export const elsewhere = AsyncLocalStorage.snapshot()

export const failure = (promise: PromiseLike<unknown>): PromiseLike<Error> =>
  promise.then(() => assert.fail("it has succeeded"), (error: Error) => error)

/** Returns the payloads of the given jobs that exist. */
export const payloadsOf = async (titan: TitanServer, name: string, ids: ReadonlyArray<string>): Promise<unknown> =>
  (await Promise.all(ids.map((id) => titan.queue(name).get(id)))).flatMap((job) => job ? [job.payload] : [])
