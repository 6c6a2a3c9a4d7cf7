/**
 * Real servers compare their states.
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import { readdirSync, rmSync } from "node:fs"
import { join } from "node:path"
import * as Database from "../../src/features/sql/Database.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as Server from "../../src/server/Server.ts"
import * as PlainMachine from "../../src/services/named-machines/PlainMachine.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import type { ServerStatus } from "../../src/services/status/ServerStatus.ts"
import * as Titan from "../cli/titan.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory, withCluster } from "./withCluster.ts"

const get = (url: string) => Effect.tryPromise(async () => (await fetch(url)).text())

const statusOf = (url: string) => Effect.map(get(`${url}/v1/status`), (text): ServerStatus => JSON.parse(text))

const until = <A, E>(effect: Effect.Effect<A, E>, isSo: (value: A) => boolean) =>
  effect.pipe(
    Effect.filterOrFail(isSo, (value) => new LocalCluster.NotReady({ message: JSON.stringify(value) })),
    Effect.retry({ schedule: Schedule.spaced(100), times: 300 })
  )

const assertAgreed = Effect.fnUntraced(function*(urls: ReadonlyArray<string>) {
  const statuses = yield* until(
    Effect.forEach(urls, statusOf),
    (all) => all.every(({ comparison, notReady }) => !notReady && comparison?.index === all[0]?.lastLogIndex)
  )
  for (const { comparison } of statuses) assert.deepInclude(comparison, { diverged: [], disputed: [] })
})

const titan = (...args: ReadonlyArray<string>) =>
  Effect.map(Titan.runHere(args), (ran) => assert.strictEqual(ran.code, 0, JSON.stringify(ran)))

describe("real servers", () => {
  it.live("report a diverged server, and their advice repairs it", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const port = yield* LocalCluster.freePorts(3)
      const urls = [0, 1, 2].map((i) => `http://127.0.0.1:${port + i}`)
      const peers = Object.fromEntries(urls.map((url, i) => [`n${i + 1}`, url]))
      const endpoints = urls.flatMap((url) => ["--endpoint", url])
      const parent = yield* Effect.scope
      const start = Effect.fnUntraced(function*(id: string, compareIntervalMs: number = 200) {
        const scope = yield* Scope.fork(parent)
        const seats = PlainMachine.make({
          initial: {},
          apply: (state) => void Object.assign(state, { is: id === "n3" })
        })
        const options = {
          id,
          peers,
          directory: join(root, id),
          machines: { seats },
          databases: { shop: {} },
          settings: { compareIntervalMs }
        }
        const client = Context.get(yield* Layer.buildWithScope(Server.layer(options), scope), RaftClient)
        return { client, stop: Scope.close(scope, Exit.void) }
      })
      const [first, , odd] = yield* Effect.all([start("n1"), start("n2"), start("n3")], { concurrency: 3 })
      const select = Database.make(odd.client, "shop").get("select 1 as one", [], { consistency: "stale" })
      yield* Database.make(first.client, "shop").migrate("create table t (a)")
      yield* select
      yield* PlainMachine.on(first.client, "seats").propose(1)
      yield* until(get(`${urls[2]}/metrics`), (text) => text.includes("titan_state_diverged_index{machine=\"seats\"}"))
      for (const path of ["/readyz", "/v1/kv/a?consistency=stale"]) {
        assert.strictEqual((yield* Effect.promise(() => fetch(`${urls[2]}${path}`))).status, 503)
      }
      const { stdout } = yield* Titan.runHere(["status", ...endpoints])
      assert.match(stdout, /n3 differs from the majority in the state machine seats at index \d+: to repair/)

      yield* titan("snapshot", "take", ...endpoints)
      const ownReads = Effect.map(
        statusOf(`${urls[2]}`),
        ({ machines }) => /"reads":\d+/.exec(JSON.stringify(machines))?.[0]
      )
      const before = yield* ownReads
      assert.isDefined(before)
      assert.deepEqual(yield* select, { one: 1 })
      assert.strictEqual(yield* ownReads, before)
      yield* odd.stop
      const unrepaired = yield* start("n3", 60_000)
      assert.lengthOf((yield* statusOf(`${urls[2]}`)).comparison?.diverged ?? [], 1)
      yield* unrepaired.stop
      for (const name of readdirSync(join(root, "n3"))) {
        if (name.endsWith(".snapshot")) {
          rmSync(join(root, "n3", name))
        }
      }
      yield* start("n3")
      yield* assertAgreed(urls)
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

  it.live("agree with different settings, and after a compaction, a restore and a recovery", () =>
    // A recovery that follows a restore is ahead of the clock, so it needs an archive.
    Effect.flatMap(temporaryDirectory, (archive) =>
      withCluster(
        Effect.fnUntraced(
          function*({ leader, nodes, urls }) {
            const { dataDir, url } = yield* leader
            const store = KeyValueClient.make(yield* RaftClient)
            const lease = yield* store.leases.grant({ ttl: "1 hour" })
            for (let i = 0; i < 40; i++) yield* store.put(`key${i % 7}`, "x".repeat(5000), i % 2 === 0 ? { lease } : {})
            yield* store.compact()
            yield* titan("queue", "add", "mail", "{}", "--endpoint", url)
            yield* assertAgreed(urls)

            const file = `${dataDir}.backup`
            yield* titan("snapshot", "save", file, "--endpoint", url)
            const peers = nodes.flatMap((node) => ["--peer", `${node.id}=${node.url}`])
            const restore = ["snapshot", "restore", file, "--restored-at", new Date().toISOString(), ...peers]
            for (const node of nodes) {
              yield* node.stop("SIGKILL")
              rmSync(node.dataDir, { recursive: true })
              yield* titan(...restore, "--id", node.id, "--data-dir", node.dataDir)
            }
            for (const node of nodes) yield* node.start
            yield* assertAgreed(urls)

            yield* titan("put", "late", "value", "--endpoint", url)
            const left = yield* leader
            for (const node of nodes) yield* node.stop("SIGKILL")
            yield* titan("recover", "--data-dir", left.dataDir, "--as-single-node", "--yes")
            yield* left.start
            yield* until(statusOf(left.url), ({ notReady }) => !notReady)
            const place = `127.0.0.1:${yield* LocalCluster.freePorts(1)}`
            yield* Layer.build(Server.layer({ id: "n4", listen: place, join: [left.url], directory: `${dataDir}-new` }))
            yield* assertAgreed([left.url, `http://${place}`])
          },
          Effect.scoped,
          Effect.provide(Logger.layer([]))
        ),
        ["--compare-interval-ms", "200", "--archive", archive],
        () => ({ envOf: (id) => id === "n2" ? { TITAN_SNAPSHOT_ENTRIES: "10", TITAN_HISTORY_BYTES_MAX: "65536" } : {} })
      )))
})
