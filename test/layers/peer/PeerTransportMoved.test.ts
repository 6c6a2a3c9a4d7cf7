/**
 * A server that restarts at another address: the cluster learns the new address and writes it into
 * the configuration.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as Configuration from "../../../src/domain/Configuration.ts"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import * as StorageMemory from "../../../src/layers/storage/StorageMemory.ts"
import { heartbeat, listen, sendUntilReceived } from "../../contracts/transport.ts"
import { prepare, statusWhen } from "../peerCluster.ts"
import { admittedDisk, layers, startNode, takeLine, withLog } from "../peerNode.ts"

const ids = ["n1", "n2", "n3"]

/** Long timeouts, because the machine may be busy. */
const settings = { electionTimeoutMsMin: 1000, electionTimeoutMsMax: 2000, heartbeatIntervalMs: 100 }

for (const [kind, layer] of layers) {
  describe(kind, () => {
    it.live(
      "the new address of a member reaches the configuration of all servers, and of a server that joins later",
      () =>
        Effect.gen(function*() {
          const urls = new Map<NodeId, string>()
          const disks = ids.map((id) => StorageMemory.makeDisk({ clusterId: "c1", nodeId: id }))
          const life = yield* Scope.make()
          const begin = (i: number, its: Map<NodeId, string>) => {
            const id = ids[i]
            const disk = disks[i]
            return id === undefined || disk === undefined
              ? Effect.die("no server")
              : prepare({ id, disk, layer, urls: its })
          }
          const n1 = yield* begin(0, urls)
          const n2 = yield* begin(1, urls)
          const n3 = yield* Scope.provide(begin(2, urls), life)
          const configuration = Configuration.ofVoters(ids, new Map(urls))
          const nodes = [yield* n1.run(configuration, settings), yield* n2.run(configuration, settings)]
          const first = yield* Scope.provide(n3.run(configuration, settings), life)
          yield* statusWhen(first, ({ lastApplied }) => lastApplied > 0)
          yield* Scope.close(life, Exit.void)

          // The other servers were started with the old address and keep it in their options.
          const moved = yield* begin(2, new Map([...urls].filter(([id]) => id !== "n3")))
          assert.notStrictEqual(moved.url, n3.url)
          const again = yield* moved.run(configuration, settings)
          for (const node of [...nodes, again]) {
            yield* statusWhen(node, (status) => status.configuration.addresses.get("n3") === moved.url)
          }
          const { configuration: now } = yield* again.status
          assert.deepStrictEqual([now.voters, now.addresses.get("n1")], [ids, n1.url])

          const n4 = yield* prepare({
            id: "n4",
            layer,
            urls: new Map(),
            disk: StorageMemory.makeDisk({ clusterId: "c1", nodeId: "n4" })
          })
          const joining = yield* n4.run(Configuration.unknown, settings)
          // Retries, because the leader may change, or not have committed the new address yet.
          yield* Effect.gen(function*() {
            const { leaderId } = yield* statusWhen(again, (status) => status.leaderId !== undefined)
            const leader = [...nodes, again][ids.indexOf(leaderId ?? "")] ?? assert.fail("nobody leads")
            yield* leader.reconfigure([{ _tag: "Add", id: "n4", address: n4.url, becomes: "Learner" }])
          }).pipe(Effect.retry(Schedule.spaced(50)))
          const joined = yield* statusWhen(joining, (status) => status.configuration.addresses.size === 4)
          assert.strictEqual(joined.configuration.addresses.get("n3"), moved.url)
        }),
      60_000
    )

    it.live("a cluster of one writes its own new address into the configuration", () =>
      Effect.gen(function*() {
        const disk = StorageMemory.makeDisk({ clusterId: "c1", nodeId: "n1" })
        const old = Configuration.ofVoters(["n1"], new Map([["n1", "http://127.0.0.1:1"]]))
        const n1 = yield* prepare({ id: "n1", layer, urls: new Map(), disk })
        const node = yield* n1.run(old, settings)
        yield* statusWhen(node, ({ configuration }) => configuration.addresses.get("n1") === n1.url)
      }))

    it.live("a removed server is answered at its current address, whatever address this server was started with", () =>
      Effect.gen(function*() {
        const urls = new Map([["n2", "http://127.0.0.1:1"]])
        const n1 = yield* startNode({ id: "n1", layer, urls, disk: yield* admittedDisk("n1") })
        yield* n1.reconfigure(Configuration.ofVoters(["n1"], new Map([["n1", n1.url]])))
        const n2 = yield* startNode({
          id: "n2",
          layer,
          urls: new Map([["n1", n1.url]]),
          disk: yield* admittedDisk("n2")
        })
        const at1 = yield* listen(n1)
        const at2 = yield* listen(n2)
        yield* sendUntilReceived(n2, "n1", heartbeat(1), at1)
        yield* sendUntilReceived(n1, "n2", heartbeat(2), at2)
      }))

    it.live("a server that reports a wrong address is called at the right one, with a warning in the log", () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const wrong = "http://127.0.0.1:1"
          const n2 = yield* startNode({
            id: "n2",
            layer,
            urls: new Map([["n2", wrong]]),
            port: 0,
            disk: yield* admittedDisk("n2")
          })
          const n1 = yield* startNode({ id: "n1", layer, urls: new Map(), disk: yield* admittedDisk("n1") })
          const configuration = Configuration.ofVoters(["n1", "n2"], new Map([["n1", n1.url], ["n2", n2.url]]))
          const events = yield* listen(n2)
          yield* n1.reconfigure(configuration)
          yield* sendUntilReceived(n1, "n2", heartbeat(1), events)
          yield* n2.reconfigure(configuration)
          const line = yield* takeLine(lines, "n1", `n2 reports address ${wrong} but is called at ${n2.url}`)
          assert.strictEqual(line.level, "Warn")
          yield* sendUntilReceived(n1, "n2", heartbeat(2), events)
          assert.deepStrictEqual(n1.moved?.(), new Map())
        })
      ))
  })
}
