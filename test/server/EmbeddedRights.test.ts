/** Tests the rights of the programs that run inside of servers with tokens. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import { writeFileSync } from "node:fs"
import { get } from "node:http"
import { join } from "node:path"
import * as ProgramPasses from "../../src/layers/client-protocol/ProgramPasses.ts"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as MemberRequests from "../../src/layers/http/MemberRequests.ts"
import { passHeader } from "../../src/layers/http/RpcPaths.ts"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import * as EmbeddedClient from "../../src/server/ports/EmbeddedClient.ts"
import * as Server from "../../src/server/Server.ts"
import * as Machine from "../../src/services/Machine.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import { RaftNode } from "../../src/services/RaftNode.ts"
import { directory } from "../cli/titan.ts"
import { authority, pairOf } from "../layers/certificates.ts"
import { quietly } from "../layers/storageDirectory.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { clientOf } from "./bank.ts"

const Counter = Machine.make("counter", {
  commands: [Rpc.make("Add"), Rpc.make("Reset")],
  queries: [Rpc.make("Count", { success: Schema.Int })]
})

const CounterLive = Counter.implement({ state: Schema.Int, initial: 0, roles: { Reset: "admin" } })({
  Add: (count) => Result.succeed({ state: count + 1 }),
  Reset: () => Result.succeed({ state: 0 }),
  Count: (count) => Result.succeed(count)
})

/** A refusal that waits for this deadline fails its test. */
const deadlineMs = 600_000
const eventually = Effect.retry({ schedule: Schedule.spaced("100 millis"), times: 300 })

const start = Effect.fnUntraced(function*(scheme: "http" | "https") {
  const first = yield* freePorts(3)
  const path = yield* directory
  const peers = Object.fromEntries(["n1", "n2", "n3"].map((id, i) => [id, `${scheme}://127.0.0.1:${first + i}`]))
  const { line, token } = Tokens.create("app", "write")
  const tokens = join(path, "tokens")
  writeFileSync(tokens, `${line}\n`, { mode: 0o600 })
  const ca = authority().certificate
  const all = yield* Effect.forEach(
    Object.keys(peers),
    Effect.fnUntraced(function*(id) {
      const { certificate, key } = pairOf(id)
      const services = yield* Layer.build(Server.layer({
        id,
        peers,
        directory: join(path, id),
        ...(scheme === "https" && { tls: { certificate, key, ca } }),
        machines: { counter: CounterLive },
        tokens,
        token,
        electionTimeoutMs: "1000-2000",
        client: { deadlineMs }
      }))
      const raft = Context.get(services, RaftClient)
      const counter = yield* clientOf(Counter, raft)
      // This command connects to the other servers before there is a leader.
      const first = yield* Effect.forkScoped(counter.Reset())
      return { id, raft, node: Context.get(services, RaftNode), counter, first }
    })
  )
  for (const { first } of all) yield* Fiber.join(first)
  const { leaderId } = yield* (all[0] ?? assert.fail()).node.status
  const leader = all.find(({ id }) => id === leaderId) ?? assert.fail("no leader")
  const [follower = assert.fail(), other = assert.fail()] = all.filter((one) => one !== leader)
  return { all, ca, follower, leader, other, peers, token }
})

const counterOf = <E, R>(layer: Layer.Layer<RaftClient, E, R>) =>
  Effect.flatMap(Layer.build(layer), (services) => clientOf(Counter, Context.get(services, RaftClient)))

const assertRefused = (call: Effect.Effect<unknown, Machine.MachineError>) =>
  Effect.map(Effect.flip(call), (error) => {
    assert.deepInclude(error, { reason: "Unauthorized", outcome: "not-applied" })
    assert.include(error.message, "role admin")
  })

/** Returns the status with which a server answers a connection without a token. */
const statusFor = (url: string, headers: Record<string, string>) =>
  Effect.callback<number | undefined>((resume) => {
    const all = { ...headers, connection: "upgrade", upgrade: "websocket" }
    const request = get(`${url}/rpc`, { headers: all }, ({ statusCode }) => resume(Effect.succeed(statusCode)))
    return Effect.sync(() => request.destroy())
  })

describe("a server's program", { tags: "slow" }, () => {
  it.live.each(["http", "https"] as const)(
    "has all rights on each voter, but its token has not (%s)",
    (scheme) =>
      Effect.gen(function*() {
        const { all, ca, peers, token } = yield* start(scheme)
        for (const { counter } of all) yield* counter.Reset()
        const outside = yield* counterOf(
          RaftClientHttp.layer({ endpoints: Object.values(peers), token, tls: { ca }, deadlineMs })
        )
        yield* assertRefused(outside.Reset())
        yield* outside.Add()
        assert.strictEqual(yield* outside.Count(), 1)
        // Answers to other commands must not make the client repeat the refused one.
        for (let i = 0; i < 8; i++) yield* Effect.forkScoped(Effect.forever(outside.Add()))
        for (let i = 0; i < 5; i++) yield* assertRefused(outside.Reset())
      }).pipe(quietly)
  )

  it.live("has the rights of its token while its server is a learner", () =>
    Effect.gen(function*() {
      const { follower: { counter, id }, leader } = yield* start("http")
      yield* eventually(leader.raft.reconfigure([{ _tag: "Demote", id }]))
      yield* eventually(Effect.flip(counter.Reset()))
      yield* assertRefused(counter.Reset())
      yield* counter.Add()
      yield* eventually(leader.raft.reconfigure([{ _tag: "Promote", id }]))
      yield* eventually(counter.Reset())
    }).pipe(quietly))

  it.live("lends its rights to nobody else", () =>
    Effect.gen(function*() {
      const { follower, leader, other, peers, token } = yield* start("http")
      const urlOf = (id: string): string => peers[id] ?? assert.fail(id)
      const check = ProgramPasses.makeCheck(leader.node.status, urlOf, yield* MemberRequests.make(undefined))
      const roleFor = (header = "") => Effect.map(check(header, undefined), ({ holder }) => holder()?.role)
      const issue = (to: string) => Effect.map(ProgramPasses.issue(follower.node, urlOf(to)), (one) => one[passHeader])
      const pass = yield* issue(leader.id)
      assert.isUndefined(yield* roleFor(pass?.replace(follower.id, other.id)), "in the name of another voter")
      assert.strictEqual(yield* roleFor(pass), "admin")
      assert.isUndefined(yield* roleFor(pass), "for a second connection")
      assert.isUndefined(yield* roleFor(yield* issue(other.id)), "for another server")
      assert.isUndefined(yield* roleFor(yield* Effect.scoped(issue(leader.id))), "of a closed connection")
      for (const header of [`${follower.id} guess`, follower.id, "", "%", "n9 a b"]) {
        assert.strictEqual(yield* statusFor(urlOf(leader.id), { [passHeader]: header }), 401)
      }
      // The dashboard and the etcd port call the leader so, even if their server has no tokens.
      const cluster = { id: follower.id, url: urlOf(follower.id), urls: new Map(Object.entries(peers)), begins: {} }
      const ofCaller = EmbeddedClient.ofCaller(cluster as never, { tls: undefined, tokens: undefined }, urlOf, token)
      const caller = yield* counterOf(Layer.provide(ofCaller, Layer.succeed(RaftNode, follower.node)))
      yield* assertRefused(caller.Reset())
    }).pipe(quietly))
})
