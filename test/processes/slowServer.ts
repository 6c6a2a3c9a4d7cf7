/**
 * A server with a slow state machine, as a user's may be: when server ID applies a command for the
 * key `block-ID`, it blocks its event loop for two seconds. It takes arguments like `titan serve`,
 * and is composed like an embedding program.
 */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as Layer from "effect/Layer"
import { createServer } from "node:http"
import { parseArgs } from "node:util"
import * as Configuration from "../../src/domain/Configuration.ts"
import { defaults } from "../../src/domain/Settings.ts"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import * as ClientHttp from "../../src/layers/client-protocol/ClientHttp.ts"
import * as RaftHttp from "../../src/layers/peer/RaftHttp.ts"
import * as TransportHttp from "../../src/layers/peer/TransportHttp.ts"
import * as StorageFile from "../../src/layers/storage/StorageFile.ts"
import * as KvHttp from "../../src/server/api/KeyValueHttp.ts"
import * as EventLoop from "../../src/server/metrics/EventLoop.ts"
import * as ClusterSettings from "../../src/server/settings/ClusterSettings.ts"
import * as Logging from "../../src/server/telemetry/Logging.ts"
import * as RaftNode from "../../src/services/RaftNode.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"
import * as TextStore from "../layers/kv/textStore.ts"

const { values } = parseArgs({
  args: process.argv.slice(3),
  options: {
    id: { type: "string", default: "n1" },
    listen: { type: "string" },
    "data-dir": { type: "string", default: "" },
    peer: { type: "string", multiple: true, default: [] }
  }
})

const parsed = ClusterSettings.parse({
  id: values.id,
  listen: values.listen,
  peers: values.peer,
  cluster: "slow",
  join: []
})
if ("problem" in parsed || parsed.value.begins._tag !== "Bootstrap") throw new Error(JSON.stringify(parsed))
const { begins: { clusterId }, id, listen, urls } = parsed.value

const holdMs = 2000

const slow = Layer.sync(StateMachine, () => {
  const store = TextStore.make()
  return StateMachine.of(Protocol.wire.serve({
    ...store,
    apply: (command, at) => {
      if (command.key === `block-${id}`) {
        const end = performance.now() + holdMs
        while (performance.now() < end);
      }
      return store.apply(command, at)
    }
  }))
})

const node = RaftNode.layer({
  configuration: Configuration.ofVoters([...urls.keys()].toSorted(), urls),
  // With the default, followers that have observed a delay may wait longer than the block lasts.
  settings: { electionGraceMsMax: 400 }
}).pipe(
  Layer.provide(slow),
  Layer.provideMerge(TransportHttp.layer({ id, urls })),
  Layer.provide(StorageFile.layer({ directory: values["data-dir"], clusterId, nodeId: id }))
)

const urlOf = (one: string) => urls.get(one)
const routes = Layer.mergeAll(
  KvHttp.layer({ urlOf }),
  ClientHttp.layer({ urlOf }),
  RaftHttp.layer,
  Layer.effectDiscard(EventLoop.make({ node: id, electionMs: defaults.electionTimeoutMsMin }))
)

HttpRouter.serve(routes, { routerConfig: KvHttp.routerConfig, disableLogger: true, disableListenLog: true }).pipe(
  Layer.provide(NodeHttpServer.layer(createServer, { ...listen, websocket: RaftHttp.websocket })),
  Layer.provideMerge(node),
  Layer.provide(Logging.layer("logfmt")),
  Layer.launch,
  Effect.orDie,
  NodeRuntime.runMain
)
