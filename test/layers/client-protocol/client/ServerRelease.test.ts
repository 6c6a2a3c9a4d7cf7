import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { createServer } from "node:http"
import * as FrameClient from "../../../../src/layers/client-protocol/client/FrameClient.ts"
import * as ServerRelease from "../../../../src/layers/client-protocol/client/ServerRelease.ts"
import * as ClientHttp from "../../../../src/layers/client-protocol/ClientHttp.ts"
import * as RaftClientHttp from "../../../../src/layers/client-protocol/RaftClientHttp.ts"
import { Lost } from "../../../../src/services/client/ClientErrors.ts"
import { ofNode } from "../../../../src/services/client/Connection.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import { type ServerStatus, version } from "../../../../src/services/status/ServerStatus.ts"
import * as FakeNode from "../../fakeNode.ts"

/** Returns a client of a server that announces no release, and has `release` in its status. */
const clientOf = (release: string) => {
  const present = ofNode(FakeNode.make().service, () => undefined)
  const connection = { ...present, status: Effect.map(present.status, (status) => ({ ...status, version: release })) }
  const connect = () => Effect.as(ServerRelease.check(connection, undefined), connection)
  return RaftClient.make({ endpoints: ["n1"], sessions: false }, connect)
}

/** Checks a store of 0.7.0. `fields` replaces parts of its status. */
const checkServer = (fields: Partial<ServerStatus>) => {
  const { status } = ofNode(FakeNode.make().service, () => undefined)
  const ofRelease = { id: "n1", version: "0.7.0", supportedLevels: { n1: 9 }, ...fields }
  return ServerRelease.check({ status: Effect.map(status, (found) => ({ ...found, ...ofRelease })) }, undefined)
}

describe("a client", () => {
  // The test's clock stands still, so a client that waited for its deadline would never fail.
  it.effect.each(["0.1.0", "0.6.0"])(
    "fails at once at a server of Titan %s, and names the next step",
    (release) =>
      Effect.gen(function*() {
        const client = yield* clientOf(release)
        const error = yield* Effect.flip(client.propose(Uint8Array.of(7)))
        assert.deepInclude(error, { _tag: "Unauthorized", outcome: "not-applied" })
        const ended = yield* Effect.flip(Stream.runDrain(RaftClient.subscribe(client, Uint8Array.of(7))))
        assert.isFalse(ended.canRetry)
        for (const { message } of [error, ended]) {
          assert.include(message, "needs servers of Titan 0.7.0 or later")
          assert.include(message, `n1: it runs Titan ${release}`)
        }
      })
  )

  it.effect.each(["0.7.0", "0.10.0", "1.0.0"])("uses a server of Titan %s", (release) =>
    Effect.gen(function*() {
      const [server] = yield* (yield* clientOf(release)).status
      assert.strictEqual(server?._tag, "Up")
    }))

  it.effect("fails at once at a store of 0.7.0 that is held below level 9, and names the member", () =>
    Effect.gen(function*() {
      const error = yield* Effect.flip(checkServer({ level: 4, upgradesHeldBy: ["n2"] }))
      assert.isTrue(error.isUnauthorized)
      assert.match(error.reason, /feature level 4.*restart n2 without --hold-upgrades/)
    }))

  it.effect("waits for a store of 0.7.0 whose level can still rise to 9", () =>
    Effect.gen(function*() {
      const error = yield* Effect.flip(checkServer({ level: 8 }))
      assert.isFalse(error.isUnauthorized)
      assert.include(error.reason, "start all members")
    }))

  it.effect.each<[string, Partial<ServerStatus>]>([
    ["a store of 0.7.0 that is held at level 9", { level: 9, upgradesHeldBy: ["n1"] }],
    ["a new cluster of 0.7.0", { level: 0 }],
    ["a machine without the store, whatever its own level", { level: 2, titanLevel: 9 }],
    ["a hand-written machine with levels of its own", { level: 2, supportedLevels: { n1: 3 } }],
    ["a later release, which raises its level by itself", { level: 4, version }]
  ])("uses %s", ([, fields]) => checkServer(fields))

  it.effect("asks for the status only if the server has announced no release", () =>
    Effect.gen(function*() {
      const broken = { status: Effect.fail(new Lost({ reason: "closed" })) }
      yield* ServerRelease.check(broken, version)
      const error = yield* Effect.flip(ServerRelease.check(broken, undefined))
      assert.deepInclude(error, { _tag: "Unreachable", reason: "closed", isUnauthorized: false })
    }))

  it.live("and a server announce their releases when they connect", () =>
    Effect.gen(function*() {
      const announced: Array<unknown> = []
      const server = () =>
        createServer().prependListener("upgrade", ({ headers }) => announced.push(headers["titan-release"]))
      const url = yield* FakeNode.serve(FakeNode.make(), ClientHttp.layer({ urlOf: () => undefined }), { server })
      yield* Effect.provide(
        RaftClient.RaftClient.use(({ status }) => status),
        RaftClientHttp.layer({ endpoints: [url] })
      )
      assert.strictEqual(announced[0], version)
      const opened = yield* FrameClient.open({ url: `${url}/rpc`, ca: undefined, headers: {}, timeoutMs: 5000 })
      assert(typeof opened !== "string")
      yield* opened.socket.reader
      assert.strictEqual(opened.release, version)
    }))
})
