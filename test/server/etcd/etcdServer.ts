/** A server of one node in this process, and a gRPC client that calls its etcd port. */
import * as Grpc from "@grpc/grpc-js"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import { Buffer } from "node:buffer"
import { join } from "node:path"
import type { Given, Message } from "../../../src/server/etcd/Protobuf.ts"
import * as Protobuf from "../../../src/server/etcd/Protobuf.ts"
import * as Server from "../../../src/server/Server.ts"
import { RaftNode } from "../../../src/services/RaftNode.ts"
import { directory } from "../../cli/titan.ts"
import { pauselessClock } from "../../layers/http/withoutPauses.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

/** The status of a call that has failed, or of a stream that has ended. */
export class Refused extends Data.TaggedError("Refused")<{ readonly code: number; readonly details: string }> {}

const toBuffer = <T>(of: Message<T>) => (value: Given<T>) => Buffer.from(Protobuf.encode(of, value))
const fromBuffer = <T>(of: Message<T>) => (bytes: Buffer) => Protobuf.decode(of, bytes)

const clientOf = (address: string) =>
  Effect.acquireRelease(
    Effect.sync(() =>
      new Grpc.Client(address, Grpc.credentials.createInsecure(), { "grpc.max_receive_message_length": -1 })
    ),
    (client) => Effect.sync(() => client.close())
  )

/** Long election timeouts, so that a pause of the process or a slow disk causes no election. */
export const settings = { electionTimeoutMsMin: 700, electionTimeoutMsMax: 1400 }

/** Starts a server, and returns functions that call its methods. */
export const start = Effect.fnUntraced(
  function*(options: Partial<Server.Options> & Server.StoreLimits & Server.WithMachines = {}) {
    const port = yield* freePorts(2)
    const { etcdListen = `127.0.0.1:${port + 1}` } = options
    // The server gives up on some reads and attempts after a second, and no option changes that.
    const clock = yield* pauselessClock
    const services = yield* Layer.build(Server.layer({
      id: "n1",
      peers: { n1: `http://127.0.0.1:${port}` },
      directory: join(yield* directory, "n1"),
      etcdListen,
      ...options
    })).pipe(Effect.provideService(Clock.Clock, clock))
    const client = yield* clientOf(etcdListen)

    const call = <I, O>(path: string, request: Message<I>, response: Message<O>) => (value: Given<I>, token?: string) =>
      Effect.callback<O, Refused>((resume) => {
        const metadata = new Grpc.Metadata()
        if (token !== undefined) metadata.set("token", token)
        const call = client.makeUnaryRequest(
          `/etcdserverpb.${path}`,
          toBuffer(request),
          fromBuffer(response),
          value,
          metadata,
          (error, answer) => {
            const { code = 0, details = "" } = error ?? {}
            resume(answer === undefined ? Effect.fail(new Refused({ code, details })) : Effect.succeed(answer))
          }
        )
        return Effect.sync(() => call.cancel())
      })

    /** Opens a stream. `take` returns the next response, or fails if the stream has ended. */
    const open = <I, O>(path: string, request: Message<I>, response: Message<O>) =>
      Effect.gen(function*() {
        const responses = yield* Queue.unbounded<O, Refused>()
        const stream = client.makeBidiStreamRequest(`/etcdserverpb.${path}`, toBuffer(request), fromBuffer(response))
        yield* Effect.addFinalizer(() => Effect.sync(() => stream.cancel()))
        stream.on("data", (answer) => Queue.offerUnsafe(responses, answer))
        stream.on("error", () => undefined)
        stream.on("status", ({ code, details }) => {
          Queue.failCauseUnsafe(responses, Cause.fail(new Refused({ code, details })))
        })
        return { stream, send: (value: Given<I>) => void stream.write(value), take: Queue.take(responses) }
      })

    return { call, open, node: Context.get(services, RaftNode), url: `http://127.0.0.1:${port + 1}` }
  }
)
export type EtcdServer = Effect.Success<ReturnType<typeof start>>
