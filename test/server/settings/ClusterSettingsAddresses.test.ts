/** Tests the addresses that a server accepts at its start, and the meaning of `localhost`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Http from "node:http"
import * as Net from "node:net"
import * as LocalhostListener from "../../../src/server/ports/LocalhostListener.ts"
import * as ClusterSettings from "../../../src/server/settings/ClusterSettings.ts"
import * as Titan from "../../cli/titan.ts"

const problemOf = (flags: Partial<ClusterSettings.Given>): string => {
  const parsed = ClusterSettings.parse({ id: "n1", listen: undefined, peers: [], cluster: "titan", join: [], ...flags })
  return "problem" in parsed ? parsed.problem : ""
}

describe("an unspecified address", () => {
  it("is refused as the address of a peer, and the error says what to use instead", () => {
    for (const host of ["0.0.0.0", "[::]"]) {
      const problem = problemOf({ peers: ["n2=http://127.0.0.1:7102", `n1=http://${host}:7101`] })
      assert.include(problem, `--peer n1=http://${host}:7101: ${host} stands for every address of a machine`)
      assert.include(problem, `add --listen ${host}:7101 on n1`)
      const joining = problemOf({ listen: `${host}:7101`, join: ["http://127.0.0.1:7102"] })
      assert.include(joining, "add --peer n1=http://HOST:7101")
    }
  })

  it("is allowed for listening", () => {
    assert.strictEqual(problemOf({ listen: "0.0.0.0:7101", peers: ["n1=http://10.0.0.1:7101"] }), "")
  })
})

it("clients of etcd get an address that they can call", () => {
  const urlOf = (etcdListen: string | undefined, peer = "http://10.0.0.1:7101") => {
    const parsed = ClusterSettings.parse({
      id: "n1",
      etcdListen,
      peers: [`n1=${peer}`],
      cluster: "titan",
      join: [],
      isTls: peer.startsWith("https")
    })
    return "problem" in parsed ? parsed.problem : ClusterSettings.etcdUrl(parsed.value)
  }
  assert.strictEqual(urlOf("10.0.0.9:2379"), "http://10.0.0.9:2379")
  assert.strictEqual(urlOf("0.0.0.0:2379"), "http://10.0.0.1:2379")
  assert.strictEqual(urlOf("[::]:2379", "https://one.example:7101"), "https://one.example:2379")
  assert.isUndefined(urlOf(undefined))
  assert.include(urlOf("2379") ?? "", "--etcd-listen 2379: expected HOST:PORT, such as 127.0.0.1:2379")
  assert.include(urlOf("10.0.0.1:7101") ?? "", "the server's own API uses this port")
})

describe("a published port", () => {
  it("may differ from the port on which the server listens", () => {
    const mapped = { id: "n1", listen: "0.0.0.0:7100", cluster: "titan" }
    for (
      const flags of [
        { ...mapped, peers: ["n1=http://10.0.0.1:17100"], join: [] },
        { ...mapped, peers: ["n1=http://10.0.0.1:17100"], join: ["http://10.0.0.2:17100"] }
      ]
    ) {
      const parsed = ClusterSettings.parse(flags)
      assert("value" in parsed)
      assert.deepStrictEqual(parsed.value.listen, { host: "0.0.0.0", port: 7100 })
      assert.strictEqual(parsed.value.url, "http://10.0.0.1:17100")
    }
  })
})

/** True if this machine has ::1. */
const hasIpv6 = Effect.callback<boolean>((resume) => {
  const server = Net.createServer()
  server.once("error", () => resume(Effect.succeed(false)))
  server.listen(0, "::1", () => void server.close(() => resume(Effect.succeed(true))))
})

describe("localhost", () => {
  it.live("makes a server listen on both loopback addresses", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(1)
      const url = `http://localhost:${port}`
      const server = yield* Titan.start([
        "serve",
        "--id",
        "n1",
        "--peer",
        `n1=${url}`,
        "--data-dir",
        yield* Titan.directory
      ])
      yield* server.printed(/leads the cluster/)
      const hosts = (yield* hasIpv6) ? ["127.0.0.1", "[::1]", "localhost"] : ["127.0.0.1", "localhost"]
      for (const host of hosts) {
        const response = yield* Effect.promise(() => fetch(`http://${host}:${port}/livez`))
        assert.strictEqual(response.status, 200, host)
      }
    }))

  it.live("is refused if another program uses the port at the second address", () =>
    Effect.gen(function*() {
      if (!(yield* hasIpv6)) return
      const other = Http.createServer()
      const port = yield* Effect.acquireRelease(
        Effect.callback<number>((resume) =>
          void other.listen(0, "::1", () => {
            const address = other.address()
            resume(Effect.succeed(typeof address === "object" ? address?.port ?? 0 : 0))
          })
        ),
        () => Effect.sync(() => void other.close())
      )
      const error = yield* Effect.flip(LocalhostListener.listenOnSecond(port, () => undefined))
      assert.include(String(error.cause), "EADDRINUSE")
    }))
})
