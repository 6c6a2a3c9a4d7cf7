/**
 * One server of a cluster, as a single Layer. It does what `titan serve` does, inside of your own
 * program, and provides the clients of the cluster.
 *
 * @since 0.2.0
 */
import type * as Config from "effect/Config"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { Machines } from "../features/KeyValueStore.ts"
import type { Databases } from "../features/sql/model/Options.ts"
import { KeyValueClient } from "../layers/kv/KeyValueClient.ts"
import * as MachineOption from "../services/adapters/MachineOption.ts"
import type { OwnStorage, OwnTransport } from "../services/adapters/OwnLayers.ts"
import { RaftClient } from "../services/RaftClient.ts"
import { RaftNode } from "../services/RaftNode.ts"
import type { StateMachine } from "../services/StateMachine.ts"
import type { Storage } from "../services/Storage.ts"
import * as Embedded from "./Embedded.ts"
import * as EnvironmentSettings from "./EnvironmentSettings.ts"
import { type Options, read as readOptions, type StoreLimits } from "./Options.ts"
import type { Needs } from "./ports/UserRoutes.ts"
import { type Failure, running, Server } from "./start/RunningServer.ts"
import { closingAtSignal } from "./start/StopSignals.ts"

export type { DatabaseOptions, Databases } from "../features/sql/model/Options.ts"
export type { Options, StoreLimits } from "./Options.ts"
export { ServerError } from "./ServerError.ts"
export { type Failure, running, Server } from "./start/RunningServer.ts"

/**
 * Your own HTTP routes. They may use the services that the server provides.
 *
 * @category options
 * @since 0.2.0
 */
export interface WithRoutes<E, R> {
  /**
   * HTTP routes on the port of the server, from `HttpRouter` or `HttpApiBuilder`. Outside of
   * `titan dev`, they need `tokens`, and in a cluster of several servers also `tls`.
   */
  readonly routes?: Layer.Layer<never, E, R> | undefined
}

/**
 * Your own state machines beside the key-value store.
 *
 * @category options
 * @since 0.2.0
 */
export interface WithMachines {
  /**
   * State machines by name, such as the results of `StateMachine.make`. They share the log and the
   * snapshots of the store. If the machine `Orders` is listed as `orders`, then
   * `Orders.on(client, "orders")` reaches it.
   */
  readonly machines?: Machines | undefined
  /** SQL databases beside the store, by name. `Database.named` reaches them. */
  readonly databases?: Databases | undefined
}

/**
 * Your own storage and transport. Each option is a function with three arguments: the id of the
 * server, Titan's standard Layer, and an object with the `clusterId`. It returns a Layer, which may
 * wrap the standard one or replace it. The errors and requirements of the returned Layer become the
 * server's.
 *
 * @category options
 * @since 0.3.0
 */
export interface WithLayers<SE = never, SR = never, TE = never, TR = never> {
  /** Keeps the log and the snapshots. The files of SQL databases stay in `directory`. */
  readonly storage?: OwnStorage<SE, SR> | undefined
  /**
   * Carries the messages between servers, and may use the server's `Storage`. Clients still use the
   * URLs in `peers`. If your transport doesn't use the standard Layer, `tls` doesn't protect these
   * messages, and the other servers don't refuse a server that comes back after losing its disk.
   */
  readonly transport?: OwnTransport<TE, TR> | undefined
}

/**
 * Options of a server with the key-value store.
 *
 * @category options
 * @since 0.2.0
 */
export interface StoreOptions<E = never, R = never> extends Options, StoreLimits, WithRoutes<E, R>, WithMachines {
  readonly stateMachine?: undefined
}

/**
 * Options of a server with your own state machine instead of the key-value store.
 *
 * @category options
 * @since 0.2.0
 */
export interface MachineOptions<ME = never, MR = never, E = never, R = never> extends Options, WithRoutes<E, R> {
  /** The result of `StateMachine.make`, or a Layer. */
  readonly stateMachine: Layer.Layer<StateMachine, ME, MR> | { readonly layer: Layer.Layer<StateMachine, ME, MR> }
  /** The longest command, in bytes. Default 8 MiB. */
  readonly commandBytesMax?: number | string | undefined
}

/**
 * Options of `layerConfig` for a server with the key-value store.
 *
 * @category options
 * @since 0.2.0
 */
export interface StoreOverrides<E = never, R = never>
  extends Partial<Options>, StoreLimits, WithRoutes<E, R>, WithMachines
{
  readonly stateMachine?: undefined
}

/**
 * Options of `layerConfig` for a server with your own state machine.
 *
 * @category options
 * @since 0.2.0
 */
export interface MachineOverrides<ME = never, MR = never, E = never, R = never>
  extends Partial<Options>, WithRoutes<E, R>
{
  /** The result of `StateMachine.make`, or a Layer. */
  readonly stateMachine: Layer.Layer<StateMachine, ME, MR> | { readonly layer: Layer.Layer<StateMachine, ME, MR> }
  /** The longest command, in bytes. Default 8 MiB. */
  readonly commandBytesMax?: number | string | undefined
}

/** The services that every server provides to its program and to its routes. */
type Provided = RaftNode | RaftClient

/** The services that only the key-value store provides. */
type StoreClient = KeyValueClient

/** The options without the type parameters of their layers, which only the compiler needs. */
interface Untyped extends Embedded.Given, Partial<Options>, StoreLimits, WithMachines {
  readonly stateMachine?: unknown
}

/**
 * Keeps only the services that the type of `layer` lists. Any others, such as the router with
 * Titan's API, would replace the program's own services of the same type.
 */
const declared = Context.pick(Server, RaftNode, RaftClient, KeyValueClient)

const make = <E>(
  options: Untyped,
  settings: Effect.Effect<Embedded.Settings, E>
): Layer.Layer<Server, Failure | E> => {
  const machine = MachineOption.layerOf(options.stateMachine)
  const whole: Layer.Layer<Server, Failure | E> = machine === undefined
    ? Embedded.layer(options, settings, undefined, KeyValueClient.layer)
    : Embedded.layer(options, settings, machine, Layer.empty)
  return Layer.flatMap(closingAtSignal(whole), (context) => Layer.succeedContext(declared(context)))
}

const makeLayer = (options: Untyped): Layer.Layer<Server, Failure> => make(options, readOptions(options))

/**
 * One server of a cluster: its storage, its connections to the others, health checks, metrics, the
 * HTTP API, and your own routes.
 *
 * **Details**
 *
 * The layer provides `KeyValueClient` and `RaftClient`, which work on every server, because they
 * find the leader. So locks, elections and everything else that needs the store work in the same
 * program. `machines` adds state machines of your own. With `stateMachine`, the server has only
 * that one, and no key-value store.
 *
 * The layer is ready when the server listens. A new cluster has a leader a moment after all of its
 * servers have started. Requests wait 5 seconds for a leader. When the layer closes, requests to
 * your `routes` get 5 seconds to finish. Then the server hands over its leadership. If the program
 * has no listener for SIGTERM or SIGINT, the layer closes at that signal, and the process ends.
 *
 * **Gotchas**
 *
 * A server that has stopped does not end your program. Race the program against `running`.
 *
 * An address beyond loopback needs `tokens` and `tls`. Outside of `titan dev`, `routes` need
 * `tokens` even on loopback, and in a cluster of several servers also `tls`. Neither these tokens
 * nor Titan's other checks apply to your own `routes`; only the limit on connections does.
 * All paths below `/v1`, and `/raft`, `/rpc`, `/livez`, `/readyz`, `/metrics` and `/openapi.json`
 * belong to Titan. The dashboard is at `/ui`, except where your own routes answer.
 *
 * **Example** (A program that is a server of three)
 *
 * ```ts no-run
 * import { NodeRuntime } from "@effect/platform-node"
 * import { Effect } from "effect"
 * import { KeyValueClient, Server } from "titan-raft"
 *
 * const id = process.argv[2] ?? "n1"
 *
 * const program = Effect.gen(function*() {
 *   const store = yield* KeyValueClient.KeyValueClient
 *   yield* store.put(`started/${id}`, "yes")
 *   return yield* Server.running
 * })
 *
 * const ServerLive = Server.layer({
 *   id,
 *   peers: { n1: "http://127.0.0.1:7101", n2: "http://127.0.0.1:7102", n3: "http://127.0.0.1:7103" },
 *   directory: `data/${id}`
 * })
 *
 * NodeRuntime.runMain(Effect.provide(program, ServerLive))
 * ```
 *
 * @see {@link run} for programs that only serve
 * @category layers
 * @since 0.2.0
 */
export const layer: {
  <ME, MR, E = never, R = never, SE = never, SR = never, TE = never, TR = never>(
    options: MachineOptions<ME, MR, E, R> & WithLayers<SE, SR, TE, TR>
  ): Layer.Layer<
    Server | Provided,
    Failure | ME | E | SE | TE,
    MR | SR | Exclude<TR, Storage> | Exclude<Needs<R>, Provided>
  >
  <E = never, R = never, SE = never, SR = never, TE = never, TR = never>(
    options: StoreOptions<E, R> & WithLayers<SE, SR, TE, TR>
  ): Layer.Layer<
    Server | Provided | StoreClient,
    Failure | E | SE | TE,
    SR | Exclude<TR, Storage> | Exclude<Needs<R>, Provided | StoreClient>
  >
} = makeLayer as never

/**
 * One server of a cluster, with its options from `Config`.
 *
 * **Details**
 *
 * By default, these are the environment variables of `titan serve`, such as `TITAN_ID`,
 * `TITAN_PEERS` and `TITAN_DATA_DIR`. Options in the program take precedence over them. Besides the
 * variables for a server's settings, only `TITAN_TOKEN` and `TITAN_TOKEN_FILE` are read.
 *
 * **Gotchas**
 *
 * The layer fails if an environment variable looks like a misspelling of an unset setting that
 * protects the data, as `TITAN_BACKUP_PATH` does. It ignores other unknown variables, because they
 * may be the program's own. The command `titan serve --print-config` reads the same variables and
 * warns about those. `TITAN_CONFIG` has no effect: for settings in a file, provide a
 * `ConfigProvider` that reads it, such as `ConfigProvider.fromDotEnv`.
 *
 * **Example** (The same program on every machine)
 *
 * ```ts no-run
 * import { NodeRuntime } from "@effect/platform-node"
 * import { Effect } from "effect"
 * import { Server } from "titan-raft"
 *
 * // export TITAN_PEERS=n1=http://10.0.0.1:7101,n2=http://10.0.0.2:7101,n3=http://10.0.0.3:7101
 * // TITAN_ID=n1 TITAN_DATA_DIR=/var/lib/app node server.ts
 * NodeRuntime.runMain(Effect.provide(Server.running, Server.layerConfig()))
 * ```
 *
 * @see {@link layer} for all options
 * @category layers
 * @since 0.2.0
 */
export const layerConfig: {
  <ME, MR, E = never, R = never, SE = never, SR = never, TE = never, TR = never>(
    options: MachineOverrides<ME, MR, E, R> & WithLayers<SE, SR, TE, TR>
  ): Layer.Layer<
    Server | Provided,
    Failure | Config.ConfigError | ME | E | SE | TE,
    MR | SR | Exclude<TR, Storage> | Exclude<Needs<R>, Provided>
  >
  <E = never, R = never, SE = never, SR = never, TE = never, TR = never>(
    options?: StoreOverrides<E, R> & WithLayers<SE, SR, TE, TR>
  ): Layer.Layer<
    Server | Provided | StoreClient,
    Failure | Config.ConfigError | E | SE | TE,
    SR | Exclude<TR, Storage> | Exclude<Needs<R>, Provided | StoreClient>
  >
} = ((options: Untyped = {}) => make(options, EnvironmentSettings.read(options))) as never

/**
 * Runs a server until the program is interrupted or the server stops.
 *
 * **Example** (A server with a route of its own)
 *
 * ```ts no-run
 * import { NodeRuntime } from "@effect/platform-node"
 * import { HttpRouter, HttpServerResponse } from "effect/http"
 * import { Server } from "titan-raft"
 *
 * NodeRuntime.runMain(Server.run({
 *   id: "n1",
 *   peers: { n1: "http://127.0.0.1:7101" },
 *   directory: "data/n1",
 *   tokens: "tokens", // from titan token new, so that visitors can't call Titan
 *   routes: HttpRouter.add("GET", "/hello", HttpServerResponse.text("hello"))
 * }))
 * ```
 *
 * @see {@link layer} for the services that routes can use
 *
 * @category running
 * @since 0.2.0
 */
export const run: {
  <ME, MR, E = never, R = never, SE = never, SR = never, TE = never, TR = never>(
    options: MachineOptions<ME, MR, E, R> & WithLayers<SE, SR, TE, TR>
  ): Effect.Effect<never, Failure | ME | E | SE | TE, MR | SR | Exclude<TR, Storage> | Exclude<Needs<R>, Provided>>
  <E = never, R = never, SE = never, SR = never, TE = never, TR = never>(
    options: StoreOptions<E, R> & WithLayers<SE, SR, TE, TR>
  ): Effect.Effect<never, Failure | E | SE | TE, SR | Exclude<TR, Storage> | Exclude<Needs<R>, Provided | StoreClient>>
} = ((options: Untyped) => Effect.provide(running, makeLayer(options))) as never
