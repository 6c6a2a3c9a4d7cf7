/** The options of `Server.layer`, and the settings that they describe. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import { isNodeId, nodeIdRule } from "../domain/NodeId.ts"
import { defaults, type Settings } from "../domain/Settings.ts"
import type { Archive, ArchiveError } from "../features/archive/Archive.ts"
import type { Databases } from "../features/sql/model/Options.ts"
import { shown } from "../layers/kv/Arguments.ts"
import * as NamedLayers from "../layers/kv/machine/NamedLayers.ts"
import * as MachineOption from "../services/adapters/MachineOption.ts"
import * as OwnLayers from "../services/adapters/OwnLayers.ts"
import type { SettingsError } from "../services/errors/RaftErrors.ts"
import { type SettingsWithUnits, withoutUnits } from "../services/node/NodeOptions.ts"
import * as Durations from "../services/options/Durations.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import type { Options as ClientOptions } from "../services/RaftClient.ts"
import * as SecretFile from "./security/SecretFile.ts"
import { invalid } from "./ServerError.ts"
import type { PeerProtocol } from "./ServerLayer.ts"
import * as DatabaseSettings from "./settings/DatabaseSettings.ts"
import * as OptionNames from "./settings/OptionNames.ts"
import * as SettingNames from "./settings/SettingNames.ts"
import type { Description } from "./start/Startup.ts"

/**
 * The options that `Options` declares itself instead of inheriting them from the flags of
 * `titan serve`, because their types differ from those of the flags.
 */
type WithOtherTypes = "peers" | "databases" | "backupEvery" | "archive" | "archiveKeep" | "replaceAfter"

/**
 * The options of a server. Only `id`, `directory`, and either `peers` or `join` are needed. Every
 * flag of `titan serve` that configures the server is an option too, in camel case: `heartbeatMs`
 * is `--heartbeat-ms`. If a setting has two names, such as `directory` and `dataDir`, give only one
 * of them. A size is a number of bytes, or text such as `"64MiB"`. A number of milliseconds may
 * also be a `Duration`.
 *
 * @category options
 * @since 0.2.0
 */
export interface Options extends Omit<OptionNames.FlagOptions, WithOtherTypes | keyof StoreLimits> {
  /** The id of this server, such as `n1`. */
  readonly id: string
  /**
   * The base URL of every server of a new cluster, by id, including this one. One entry makes a
   * single server. Ignored once the server has data.
   */
  readonly peers?: Readonly<Record<string, string>> | undefined
  /** The directory of the log and the snapshots. Each server needs a directory of its own. */
  readonly directory: string
  /** With `backupDir`: the time between backups, such as "6h", or milliseconds. Default: "1h". */
  readonly backupEvery?: string | Durations.Ms | undefined
  /**
   * The archive, from which any moment can be restored: a directory, `s3://BUCKET/PREFIX`, or your
   * own Layer. All servers need the same one. The server's startup waits for your Layer to be
   * built, so let it connect on first use.
   */
  readonly archive?: string | Layer.Layer<Archive, ArchiveError> | undefined
  /** With `archive`: how far back it can restore, such as "7d", or milliseconds. Default: "30d". */
  readonly archiveKeep?: string | Durations.Ms | undefined
  /**
   * Base URLs of servers of an existing cluster, which this server joins. Then `peers` has only
   * this server.
   */
  readonly join?: ReadonlyArray<string> | undefined
  /** With `join`: the server gets the log, but never votes. */
  readonly learner?: boolean | undefined
  /** The address to listen on, as `HOST:PORT`. Default: the one in this server's URL. */
  readonly listen?: string | undefined
  /** The address on which clients of etcd can use this server, as `HOST:PORT`. Default: none. */
  readonly etcdListen?: string | undefined
  /**
   * The name of the cluster. Servers with different names refuse each other, even if their URLs are
   * the same. Default `titan`.
   */
  readonly cluster?: string | undefined
  /**
   * The certificate of this server, its key, and the CAs of all servers, each as PEM text or as the
   * path of a PEM file. Files are read again when they change.
   */
  readonly tls?: { readonly certificate: string; readonly key: string; readonly ca: string } | undefined
  /** Accepts connections of other machines even without TLS. */
  readonly allowPlaintext?: boolean | undefined
  /** A file with the hashes of the tokens that clients may use. Without it, clients need none. */
  readonly tokens?: string | undefined
  /**
   * The program's token, which is required if `tokens` is set and the cluster has more than one
   * server. While this server is a voter, the program that embeds it has all rights. The program
   * has only the rights of this token while the server joins or is a learner.
   */
  readonly token?: string | Redacted.Redacted | undefined
  /** The path of a file with the program's token. Give either this or `token`. */
  readonly tokenFile?: string | undefined
  /** Other host names that clients use for this server, such as the name of a load balancer. */
  readonly allowedHosts?: ReadonlyArray<string> | undefined
  /**
   * Makes a follower forward HTTP requests to the leader even if they have no token. By default, it
   * forwards requests with a token, and redirects most others.
   */
  readonly forwardAll?: boolean | undefined
  /**
   * Keeps the cluster from raising its feature levels and from switching state machines to newer
   * versions, so that you can still roll back to the previous release of your program. One member
   * with this option is enough. Default false.
   */
  readonly holdUpgrades?: boolean | undefined
  /** Starts from a restored archive even if its commands now give other results or events. */
  readonly acceptReplay?: boolean | undefined
  /**
   * The number of voters to keep, at least 3. Further servers wait as spares, and take the place of
   * a voter that has not answered for `replaceAfter`. Give every server the same value. Default 0,
   * which turns this off.
   *
   * @since 0.7.0
   */
  readonly keepVoters?: number | undefined
  /**
   * With `keepVoters`: the time of silence after which the leader replaces a voter or removes a
   * learner, such as "90s", or milliseconds. Default: "5min".
   *
   * @since 0.7.0
   */
  readonly replaceAfter?: string | Durations.Ms | undefined
  /** Leadership moves to the healthy voter with the highest priority. Default 0, the lowest. */
  readonly leaderPriority?: number | undefined
  /** Settings of Raft, such as the election timeout. */
  readonly settings?: SettingsWithUnits | undefined
  /** Time limits of the clients in this program. */
  readonly client?: Omit<ClientOptions, "endpoints"> | undefined
  /** The most connections of clients. Default 12,000. */
  readonly connectionsMax?: number | undefined
  /** The most unanswered requests. Default 100,000. */
  readonly waitingRequestsMax?: number | undefined
  /** The most bytes of unanswered requests. Default 256 MiB. */
  readonly waitingBytesMax?: number | string | undefined
  /** The most watches and other subscriptions. Default: 50,000, or less with little memory. */
  readonly subscriptionsMax?: number | undefined
  /**
   * The most bytes of a state machine's events that may wait for one consumer. Beyond that, the
   * leader refuses the machine's commands. Default 64 MiB.
   */
  readonly backlogBytesMax?: number | string | undefined
  /**
   * Adds Titan's metrics to Effect's registry, so that your program's exporters send them. These
   * metrics include the names of all queues and locks. Also adds your program's metrics to
   * `/metrics`. Default false.
   */
  readonly shareMetrics?: boolean | undefined
  /** Keeps accepting requests when memory is short. A large state can then crash the process. */
  readonly ignoreMemory?: boolean | undefined
  /** The size of a file of the log, in bytes. */
  readonly logSegmentBytes?: number | string | undefined
  /** The protocol for calls to other servers. Default `frames`. */
  readonly peerProtocol?: PeerProtocol | undefined
}

/**
 * Further options of a server with the key-value store.
 *
 * @category options
 * @since 0.2.0
 */
export interface StoreLimits {
  /** The longest value, in bytes. Default 1 MiB. */
  readonly valueBytesMax?: number | string | undefined
  /** The most memory for keys, values and history. Default: 5/8 of the heap's limit. */
  readonly storeBytesMax?: number | string | undefined
  /** The most memory for the history alone. */
  readonly historyBytesMax?: number | string | undefined
  /** Limits for parts of the store, such as `["shop/=100MiB", "queue:emails=1GiB"]`. */
  readonly quotas?: ReadonlyArray<string> | string | undefined
}

/** The limits and times of a server and its client, which test clusters take too. */
export interface SharedOptions
  extends
    Omit<OptionNames.SharedFlagOptions, "databases" | "replaceAfter">,
    Pick<Options, "client" | "replaceAfter" | "settings">
{}

const names: KnownOptions.Names<Omit<Options, keyof OptionNames.FlagOptions>> = {
  tls: true,
  token: true,
  tokenFile: true,
  settings: true,
  shareMetrics: true,
  client: true
}

/** The names of the options that `Options` doesn't declare, because `Server.ts` adds them. */
const otherNames = {
  stateMachine: true,
  machines: true,
  commandBytesMax: true,
  routes: true,
  ...OwnLayers.names
} as const

/**
 * The options as a program passes them. All are optional, because environment variables can supply
 * them.
 */
export type Given = Partial<Options> & StoreLimits & {
  readonly machines?: NamedLayers.Machines | undefined
  readonly databases?: Databases | undefined
  readonly stateMachine?: unknown
  readonly storage?: unknown
  readonly transport?: unknown
}

const tlsNames = { certificate: true, key: true, ca: true } as const

/**
 * Refuses a `tls` with missing fields. They may come from unset environment variables, and the
 * server must not start without TLS by accident.
 */
const tlsProblem = (tls: Options["tls"]): string | undefined => {
  if (tls === undefined) return undefined
  if (tls === null) return "tls must be an object with certificate, key and ca, but is null"
  const missing = Object.keys(tlsNames).filter((name) => tls[name as keyof typeof tls] === undefined)
  return KnownOptions.problem<object>(tls, tlsNames, "tls")
    ?? (missing.length === 0
      ? undefined
      : `tls: ${missing.join(", ")} missing; a server with TLS needs certificate, key and ca`)
}

const machineProblem = ({ machines, stateMachine }: Given): string | undefined => {
  if (machines === undefined) return undefined
  if (machines === null) return "machines must be an object with the state machines by name, but is null"
  return stateMachine === undefined
    ? NamedLayers.problem(machines)
    : "machines: not possible with stateMachine, which replaces the key-value store; list all of them as machines"
}

/** Returns true if `peers` has the `ID=URL` form of the variable `TITAN_PEERS`. */
const isPeerList = (peers: unknown): boolean =>
  [peers].flat().every((one) => typeof one === "string" && one.includes("="))

const peersProblem = (peers: unknown): string | undefined => {
  if (peers === undefined || isPeerList(peers)) return undefined
  if (typeof peers !== "object" || Array.isArray(peers)) {
    return `peers must be an object with the id and URL of every server, such as { n1: "http://127.0.0.1:7101" }, but is ${
      shown(peers)
    }`
  }
  const wrong = Object.keys(peers ?? {}).find((id) => !isNodeId(id))
  return wrong === undefined ? undefined : `peers ${JSON.stringify(wrong)}: an id has ${nodeIdRule}`
}

const noDirectory = "directory: missing; give each server a directory of its own"

const tokenProblem = ({ token, tokenFile }: Given): string | undefined => {
  if (tokenFile === undefined) return undefined
  if (token !== undefined) return "token and tokenFile set the same thing; give only one of them"
  return typeof tokenFile === "string" ? undefined : "tokenFile: expected the path of a file"
}

const findProblem = (options: Given): string | undefined =>
  peersProblem(options.peers)
    ?? (options.directory === "" || options.dataDir === "" ? noDirectory : undefined)
    ?? KnownOptions.problem<object>(options, { ...OptionNames.names, ...names, ...otherNames }, "a server")
    ?? tlsProblem(options.tls)
    ?? tokenProblem(options)
    ?? MachineOption.problem(options.stateMachine)
    ?? machineProblem(options)
    ?? OwnLayers.problem(options)
    ?? DatabaseSettings.problem(options)

/** Reads the token in the file that the setting `name` gives. */
export const readToken = (name: string, path: string): Effect.Effect<Redacted.Redacted, SettingsError> =>
  Effect.flatMap(SecretFile.readSecret(name, path), (secret) => {
    const text = Redacted.value(secret).trim()
    // A server that was given its tokens file under this name would let everybody in.
    return /\ssha256:[0-9a-f]{64}/.test(text)
      ? Effect.fail(invalid(
        `${name} ${path}: expected the token of a client, but found hashes of tokens. Give that file as the setting tokens (TITAN_TOKENS)`
      ))
      : Effect.succeed(Redacted.make(text))
  })

/** A server's settings, as `describe` derives them from a program's options. */
export interface Described {
  readonly description: Description
  readonly token: Options["token"]
  /** Returns the name under which the program has given a setting, or could give it. */
  readonly name: SettingNames.Name
}

/** Checks the names and types of the options, and reads `tokenFile`. */
export const describe = Effect.fnUntraced(function*(options: Given): Effect.fn.Return<Described, SettingsError> {
  const problem = findProblem(options)
  if (problem !== undefined) return yield* invalid(problem)
  const { peers, settings, token, tokenFile } = options
  const listed = isPeerList(peers) ? peers : peers && Object.entries(peers).map(([id, url]) => `${id}=${url}`)
  const databases = DatabaseSettings.isList(options.databases) ? undefined : options.databases
  const archive = typeof options.archive !== "string" && Layer.isLayer(options.archive) ? options.archive : undefined
  const found = OptionNames.find({
    ...options,
    archive: archive === undefined ? options.archive : undefined,
    peers: listed,
    databases: databases === undefined ? options.databases : Object.keys(databases)
  })
  if ("problem" in found) return yield* invalid(found.problem)
  return {
    description: {
      values: found.values,
      raft: settings && withoutUnits<Partial<Settings>>(settings),
      databases,
      archive
    },
    token: tokenFile === undefined ? token : yield* readToken("tokenFile", tokenFile),
    name: SettingNames.asGiven(found.givenAs)
  }
})

/**
 * Raises the election timeout if the program sets none, and its `heartbeatMs` is too long for the
 * default timeout. The new timeout has the same ratio to the heartbeat as the defaults have.
 */
const withElectionTimeout = (options: Given, described: Described): Described => {
  const heartbeatMs = Durations.normalized(options.heartbeatMs)
  const { description } = described
  const settings = description.raft ?? {}
  const given = description.values.electionTimeoutMs ?? settings.electionTimeoutMsMin ?? settings.electionTimeoutMsMax
  if (heartbeatMs === undefined || given !== undefined || 2 * heartbeatMs <= defaults.electionTimeoutMsMin) {
    return described
  }
  const scaled = (ms: number): number => Math.ceil(ms * heartbeatMs / defaults.heartbeatIntervalMs)
  const raft = {
    ...settings,
    electionTimeoutMsMin: scaled(defaults.electionTimeoutMsMin),
    electionTimeoutMsMax: scaled(defaults.electionTimeoutMsMax)
  }
  return { ...described, description: { ...description, raft } }
}

/**
 * Like `describe`, for a server that reads no environment variables. Also adapts the default
 * election timeout to `heartbeatMs`.
 */
export const describeAlone = (options: Given): Effect.Effect<Described, SettingsError> =>
  Effect.map(describe(options), (described) => withElectionTimeout(options, described))

/** Like `describeAlone`, but also fails if the options name no data directory. */
export const read = (options: Given): Effect.Effect<Described, SettingsError> =>
  Effect.filterOrFail(
    describeAlone(options),
    ({ description }) => description.values.directory !== undefined,
    () => invalid(noDirectory)
  )
