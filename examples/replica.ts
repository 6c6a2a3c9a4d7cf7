/**
 * The machine of `tally.ts` on three processes, each composed of a node, files and HTTP. Run it
 * without arguments to see its commands. The servers keep their data in `.titan/tally`.
 *
 * `Server.layer` composes the same Layers for you, and adds TLS, tokens, metrics and backups.
 */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer, Logger } from "effect"
import { HttpRouter } from "effect/http"
import { createServer } from "node:http"
import {
  ClientHttp,
  Configuration,
  Machine,
  RaftClientHttp,
  RaftHttp,
  RaftNode,
  StorageFile,
  TransportHttp
} from "titan-raft/engine"
import * as KeyValueHttp from "titan-raft/KeyValueHttp"
import { Tally, TallyLive } from "./tally.ts"

const usage = `Commands:
  serve ID    runs the server n1, n2 or n3; a new cluster waits for all three
  add NUMBER  adds to the tally, and prints the total
  read        prints the total
The servers use three ports from FIRST_PORT on (default 7201).`

const refuse = (problem: string): never => {
  process.stderr.write(`${problem}\n\n${usage}\n`)
  process.exit(2)
}

const firstPort = Number(process.env["FIRST_PORT"] ?? 7201)
if (!Number.isInteger(firstPort) || firstPort < 1 || firstPort > 65_533) {
  refuse("FIRST_PORT must be a whole number from 1 to 65533.")
}

const host = "127.0.0.1"
const ids = ["n1", "n2", "n3"]
const portOf = (id: string): number => firstPort + ids.indexOf(id)
const urls = new Map(ids.map((id) => [id, `http://${host}:${portOf(id)}`]))

// #region node
const onDisk = (id: string) =>
  Machine.serveAlone(TallyLive, RaftNode.layer({ configuration: Configuration.ofVoters(ids, urls) })).pipe(
    Layer.provideMerge(TransportHttp.layer({ id, urls })),
    Layer.provide(StorageFile.layer({ directory: `.titan/tally/${id}`, clusterId: "tally", nodeId: id }))
  )
// #endregion

const routes = Layer.unwrap(Effect.map(TransportHttp.urlOf, (urlOf) =>
  Layer.mergeAll(
    RaftHttp.layer, // for the other servers
    ClientHttp.layer({ urlOf }), // for clients
    KeyValueHttp.layerWithoutStore({ urlOf }) // for `titan status` and `titan member`
  )))

const server = (id: string) =>
  HttpRouter.serve(routes, { disableLogger: true }).pipe(
    Layer.provide(NodeHttpServer.layer(createServer, {
      host,
      port: portOf(id),
      websocket: RaftHttp.websocket,
      gracefulShutdownTimeout: "1 second" // because the other servers never close their connections
    })),
    Layer.provideMerge(onDisk(id)),
    Layer.provide(Logger.layer([Logger.consoleLogFmt]))
  )

/** Runs until a signal arrives, or until the node halts, as it does when its disk fails. */
const serve = (id: string) => Effect.flatMap(RaftNode.RaftNode, (node) => node.halted).pipe(Effect.provide(server(id)))

/** The client finds the leader. Its retries never add a number twice. */
const client = Tally.layerClient({ alone: true }).pipe(
  Layer.provide(RaftClientHttp.layer({ endpoints: [...urls.values()], deadlineMs: 30_000 }))
)

const add = (by: number) =>
  Effect.gen(function*() {
    const tally = yield* Tally.client
    yield* Console.log(yield* tally.Add({ by }))
  }).pipe(Effect.provide(client))

const read = Effect.gen(function*() {
  const tally = yield* Tally.client
  yield* Console.log(yield* tally.Total())
}).pipe(Effect.provide(client))

const [command, ...words] = process.argv.slice(2)
const argument = words.join(" ")

switch (command) {
  case "serve":
    if (!ids.includes(argument)) refuse(`serve needs one of ${ids.join(", ")}, but got "${argument}".`)
    NodeRuntime.runMain(serve(argument))
    break
  case "add":
    if (!/^-?\d{1,15}$/.test(argument)) refuse(`add needs a whole number of up to 15 digits, but got "${argument}".`)
    NodeRuntime.runMain(add(Number(argument)))
    break
  case "read":
    if (argument !== "") refuse(`read takes no argument, but got "${argument}".`)
    NodeRuntime.runMain(read)
    break
  default:
    refuse(command === undefined ? "Name a command." : `There is no command "${command}".`)
}
