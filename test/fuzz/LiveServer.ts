/**
 * A complete one-server cluster in this process, built like `titan serve`, with its log on disk.
 * Live boundaries are fuzzed on it.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schedule from "effect/Schedule"
import * as Server from "../../src/server/ServerLayer.ts"
import * as ClusterSettings from "../../src/server/settings/ClusterSettings.ts"
import * as RaftNode from "../../src/services/RaftNode.ts"
import { temporaryDirectory } from "../layers/storageDirectory.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { wrong } from "./Fuzz.ts"

export const clusterId = "fuzzed"

/** Number of starts. Each one begins a new term, so that messages can name older, stale terms. */
const starts = 3

export interface LiveServer {
  readonly port: number
  readonly node: RaftNode.RaftNode["Service"]
  /** Returns the errors that the server has logged since the last call. */
  readonly takeErrors: () => ReadonlyArray<string>
}

/** Waits until the server leads and appends no more. Its last own entry begins the timeline. */
const led = (node: RaftNode.RaftNode["Service"]) =>
  node.status.pipe(
    Effect.repeat({
      until: ({ lastApplied, lastLogIndex, role, timeline }) =>
        role === "Leader" && timeline !== undefined && lastApplied === lastLogIndex,
      schedule: Schedule.spaced(5)
    }),
    Effect.timeoutOrElse({
      duration: 20_000,
      orElse: () => Effect.sync(() => wrong("the server did not become leader"))
    })
  )

export const make = Effect.gen(function*() {
  const directory = yield* temporaryDirectory
  const port = yield* freePorts(1)
  const url = `http://127.0.0.1:${port}`
  const errors: Array<string> = []
  const logger = Logger.make(({ logLevel, message }) => {
    if (logLevel === "Error" || logLevel === "Fatal") errors.push(String(message))
  })
  const cluster: ClusterSettings.Cluster = {
    id: "n1",
    listen: { host: "127.0.0.1", port },
    url,
    urls: new Map([["n1", url]]),
    begins: { _tag: "Bootstrap", clusterId }
  }
  const server = Server.layer({
    cluster,
    clusterId,
    directory,
    allowedHosts: [],
    settings: {},
    valueBytesMax: 1 << 20,
    logSegmentBytes: 1 << 20,
    peerProtocol: "rpc",
    limits: { connectionsMax: 12_000, waitingRequestsMax: 100_000, waitingBytesMax: 256 << 20 },
    storeLimits: {},
    security: { tls: undefined, tokens: undefined }
  })
  const start = Effect.map(
    Layer.build(Layer.fresh(server)).pipe(Effect.provide(Logger.layer([logger]))),
    (context) => Context.get(context, RaftNode.RaftNode)
  )
  for (let i = 1; i < starts; i++) yield* Effect.scoped(Effect.flatMap(start, led))
  const node = yield* start
  yield* led(node)
  const live: LiveServer = { port, node, takeErrors: () => errors.splice(0) }
  return live
})

/**
 * The part of the status that hostile input must not change. Leaves out fields that time and
 * elections change.
 */
export const protectedStatus = ({ node }: LiveServer) =>
  Effect.map(node.status, ({ commitIndex, configuration, lastLogIndex, term }) => ({
    term,
    commitIndex,
    lastLogIndex,
    members: [...configuration.voters, ...configuration.learners]
  }))

/** Fails if the server has logged an error, because no input from outside may count as one. */
export const noErrors = ({ takeErrors }: LiveServer): void => {
  const errors = takeErrors()
  if (errors.length > 0) wrong(`the server has logged an error: ${errors.join("; ")}`)
}
