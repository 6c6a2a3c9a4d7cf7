/** gRPC's health checks. */
import { assert, it } from "@effect/vitest"
import * as Grpc from "@grpc/grpc-js"
import * as Effect from "effect/Effect"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import * as Protobuf from "../../../../src/server/etcd/Protobuf.ts"
import { start } from "../etcdServer.ts"

it.live("a server that answers is healthy", () =>
  Effect.gen(function*() {
    const { url } = yield* start()
    const client = yield* Effect.acquireRelease(
      Effect.sync(() => new Grpc.Client(new URL(url).host, Grpc.credentials.createInsecure())),
      (client) => Effect.sync(() => client.close())
    )
    const encode = (service: string) => Buffer.from(Protobuf.encode(Messages.HealthCheckRequest, { service }))
    const decode = (bytes: Buffer) => Protobuf.decode(Messages.HealthCheckResponse, bytes).status
    const check = (service: string) =>
      Effect.callback<number | undefined>((resume) => {
        client.makeUnaryRequest("/grpc.health.v1.Health/Check", encode, decode, service, (error, status) => {
          resume(Effect.succeed(error?.code ?? status))
        })
      })
    assert.strictEqual(yield* check(""), 1)
    assert.strictEqual(yield* check("other"), Grpc.status.NOT_FOUND)
    const watched = Effect.callback<number>((resume) => {
      const stream = client.makeServerStreamRequest("/grpc.health.v1.Health/Watch", encode, decode, "")
      stream.on("error", () => undefined).once("data", (status) => {
        resume(Effect.succeed(status))
        stream.cancel()
      })
    })
    assert.strictEqual(yield* watched, 1)
  }))
