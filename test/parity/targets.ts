/** Starts each kind of server with the same options, and returns the same kind of client. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as ManagedRuntime from "effect/ManagedRuntime"
import type * as Scope from "effect/Scope"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { type KeyValueClient, type RaftClient, Server } from "../../src/index.ts"
import { connect, serve, serveInMemory, type ServeOptions, type TitanClient } from "../../src/promise.ts"
import * as Cache from "../../src/promise/Cache.ts"
import * as CircuitBreaker from "../../src/promise/CircuitBreaker.ts"
import * as Cron from "../../src/promise/Cron.ts"
import * as Locks from "../../src/promise/Locks.ts"
import * as Queue from "../../src/promise/Queue.ts"
import * as RateLimit from "../../src/promise/RateLimit.ts"
import * as Runner from "../../src/promise/Runner.ts"
import * as Database from "../../src/promise/sql/Database.ts"
import * as StateMachines from "../../src/promise/StateMachines.ts"
import * as Store from "../../src/promise/Store.ts"
import type { ServerOptions } from "../../src/testing/cluster/ServerOptions.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { freePorts } from "../processes/LocalCluster.ts"

type Options = ServerOptions & Pick<ServeOptions, "machines">

/** Returns the id, address and directory of a single server. */
const place = async () => {
  const url = `http://127.0.0.1:${await Effect.runPromise(freePorts(1))}`
  const directory = mkdtempSync(join(tmpdir(), "titan-parity-"))
  return {
    options: { id: "n1", peers: { n1: url }, directory },
    remove: () => rmSync(directory, { recursive: true, force: true })
  }
}

const real = async (options: Options) => {
  const { options: own, remove } = await place()
  try {
    const titan = await serve({ ...options, ...own, logLevel: "none" })
    return { ...titan, close: () => titan.close().finally(remove) }
  } catch (error) {
    remove()
    throw error
  }
}

const remote = async (options: Options): Promise<TitanClient> => {
  const server = await real(options)
  // A remote client waits only briefly for the migrations.
  await Promise.allSettled(Object.keys(options.databases ?? {}).map((name) => server.database(name).get("select 1")))
  const titan = connect({ ...options.client, endpoints: [server.url] })
  return { ...titan, close: () => titan.close().finally(server.close) }
}

const layered = async (options: Options): Promise<TitanClient> => {
  const runtime = ManagedRuntime.make(Layer.provideMerge(TestCluster.layer({ ...options, size: 1 }), Logger.layer([])))
  const promises = Runner.make(runtime, Effect.runPromiseWith(await runtime.context()))
  return {
    ...Store.make(promises),
    ...Locks.make(promises),
    cron: Cron.make(promises),
    queue: Queue.make(promises),
    rateLimit: RateLimit.make(promises),
    cache: Cache.make(promises),
    circuitBreaker: CircuitBreaker.make(promises),
    machine: StateMachines.make(promises, runtime, undefined),
    database: Database.make(promises, runtime),
    close: promises.close,
    closing: promises.closing,
    [Symbol.asyncDispose]: promises.close
  }
}

export const targets = { serve: real, connect: remote, "TestCluster.layer": layered, serveInMemory } satisfies Record<
  string,
  (options: Options) => Promise<TitanClient>
>

export type Program<A> = Effect.Effect<A, unknown, RaftClient.RaftClient | KeyValueClient.KeyValueClient | Scope.Scope>

export const simulated = async <A>(options: ServerOptions, program: Program<A>): Promise<A | undefined> => {
  let result: A | undefined
  const ends = () => Effect.as(Effect.map(program, (value) => result = value), true)
  const service = {
    ...options,
    world: () => ({}),
    layer: () => Layer.empty,
    request: () => Effect.void,
    rules: { ends }
  }
  await Effect.runPromise(
    Simulation.checkService(service, { seeds: 1, size: 1, keep: [], faultyMs: 1000, settleMs: 3000 })
  )
  return result
}

export const tested = <A>(options: TestCluster.LayerOptions, program: Program<A>): Promise<A> =>
  Effect.runPromise(Effect.provide(Effect.scoped(program), TestCluster.layer({ size: 1, ...options })))

export const served = async <A>(options: object, program: Program<A>): Promise<A> => {
  const { options: own, remove } = await place()
  const layer = Layer.provide(Server.layer({ ...options, ...own }), Logger.layer([]))
  return Effect.runPromise(Effect.provide(Effect.scoped(program), layer)).finally(remove)
}
