import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as KvHttp from "../../../src/server/api/KeyValueHttp.ts"
import { catalogue } from "../../../src/server/metrics/Catalogue.ts"
import * as Metrics from "../../../src/server/metrics/Metrics.ts"
import * as PrometheusText from "../../../src/server/metrics/PrometheusText.ts"
import * as Histogram from "../../../src/services/observation/Histogram.ts"
import { RaftNode } from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { send } from "../../layers/httpRequests.ts"

/** Returns the values of one scrape by name and labels. */
const parsed = (text: string): Record<string, number> =>
  Object.fromEntries(
    text.split("\n").filter((line) => line !== "" && !line.startsWith("#")).map((line) => {
      const at = line.lastIndexOf(" ")
      return [line.slice(0, at), Number(line.slice(at + 1))]
    })
  )

const scrape = (url: string) =>
  Effect.map(send(`${url}/metrics`), ({ body, headers, status }) => {
    assert.deepStrictEqual([status, headers["content-type"]], [200, "text/plain; version=0.0.4; charset=utf-8"])
    return parsed(body.toString())
  })

const serving = Effect.fnUntraced(function*() {
  const node = FakeNode.make()
  const counts = { client: 3, surplus: 0, peer: 2, refused: 5, cut: 1 }
  const sources: Metrics.Sources = {
    connections: () => counts,
    eventLoop: { delay: () => ({ median: 0.001, p99: 0.02, max: 2 }), blocked: () => 4 }
  }
  return { node, counts, url: yield* FakeNode.serve(node, Metrics.layer(sources)) }
})

describe("GET /metrics", () => {
  it.live("reports when a leader replaces or removes its silent members", () =>
    Effect.gen(function*() {
      const { node, url } = yield* serving()
      assert.notProperty(yield* scrape(url), "titan_raft_spares_ready")
      const configuration = { ...node.status.configuration, voters: ["n1", "n2", "n3"], learners: ["n4", "n5"] }
      const silent = [{ id: "n3", leftMs: 1500, spare: "n4" }, { id: "n5", leftMs: 9000 }]
      const keptVoters = { count: 3, replaceAfterMs: 10_000, ready: ["n4"], silent }
      node.status = { ...node.status, configuration, keptVoters }
      assert.deepInclude(yield* scrape(url), {
        "titan_raft_peer_replacement_seconds{peer=\"n3\",kind=\"voter\"}": 1.5,
        "titan_raft_peer_replacement_seconds{peer=\"n5\",kind=\"learner\"}": 9,
        "titan_raft_spares_ready": 1
      })
    }))

  it.live("reports the server's role, and the progress of its log and of the other servers", () =>
    Effect.gen(function*() {
      const { node, url } = yield* serving()
      const followers = [{ id: "n2", progress: "Replicate" as const, matchIndex: 35, contactAgeMs: 20 }]
      node.status = { ...node.status, term: 7, commitIndex: 40, lastApplied: 39, lastLogIndex: 41, followers }
      assert.deepInclude(yield* scrape(url), {
        "titan_raft_role{role=\"leader\"}": 1,
        "titan_raft_role{role=\"follower\"}": 0,
        "titan_raft_term": 7,
        "titan_raft_commit_index": 40,
        "titan_raft_applied_index": 39,
        "titan_raft_last_log_index": 41,
        "titan_raft_has_leader": 1,
        "titan_raft_peer_lag_entries{peer=\"n2\"}": 6,
        "titan_raft_peer_last_contact_seconds{peer=\"n2\"}": 0.02,
        "titan_raft_failures_tolerated": 0,
        "titan_state_machine_stalled_seconds": 0,
        "titan_raft_commit_stalled_seconds": 0,
        "titan_ready": 1,
        "titan_disk_full": 0
      })
      const stalled = { work: "Query", from: 39, to: 39, ms: 2500 } as const
      node.status = {
        ...node.status,
        role: "Candidate",
        leaderId: undefined,
        term: 8,
        disk: "full",
        commitStalledMs: 6000,
        followers: [],
        stalled
      }
      const seen = yield* scrape(url)
      assert.deepInclude(seen, {
        "titan_raft_role{role=\"leader\"}": 0,
        "titan_raft_role{role=\"candidate\"}": 1,
        "titan_raft_term": 8,
        "titan_raft_has_leader": 0,
        "titan_state_machine_stalled_seconds": 2.5,
        "titan_raft_commit_stalled_seconds": 6,
        "titan_ready": 0,
        "titan_disk_full": 1
      })
      assert.notProperty(seen, "titan_raft_peer_lag_entries{peer=\"n2\"}")
    }))

  it.live("reports no lag for a server that has not answered the leader yet", () =>
    Effect.gen(function*() {
      const { node, url } = yield* serving()
      const silent = { id: "n2", progress: "Probe" as const, matchIndex: 0, contactAgeMs: undefined }
      node.status = { ...node.status, lastLogIndex: 41, followers: [silent, { ...silent, id: "n3", contactAgeMs: 5 }] }
      const seen = yield* scrape(url)
      assert.notProperty(seen, "titan_raft_peer_lag_entries{peer=\"n2\"}")
      assert.propertyVal(seen, "titan_raft_peer_lag_entries{peer=\"n3\"}", 41)
    }))

  it.live("reports the event loop, the connections and the resources of the process", () =>
    Effect.gen(function*() {
      const { counts, url } = yield* serving()
      const before = yield* scrape(url)
      counts.refused = 9
      const seen = yield* scrape(url)
      // The start time must not change between scrapes, because monitoring takes any change for a
      // restart.
      assert.strictEqual(seen["process_start_time_seconds"], before["process_start_time_seconds"])
      assert.closeTo(seen["process_start_time_seconds"] ?? 0, Date.now() / 1000 - process.uptime(), 60)
      assert.deepInclude(seen, {
        "titan_connections{kind=\"client\"}": 3,
        "titan_connections{kind=\"peer\"}": 2,
        "titan_connections_refused_total": 9,
        "titan_connections_cut_total": 1,
        "titan_event_loop_delay_seconds{quantile=\"0.5\"}": 0.001,
        "titan_event_loop_delay_seconds{quantile=\"0.99\"}": 0.02,
        "titan_event_loop_delay_seconds{quantile=\"1\"}": 2,
        "titan_event_loop_blocked_total": 4
      })
      assert.isAbove(seen["process_resident_memory_bytes"] ?? 0, 1 << 20)
      assert.isAbove(seen["process_cpu_seconds_total"] ?? 0, 0)
      assert.isAbove(seen["nodejs_heap_size_limit_bytes"] ?? 0, seen["nodejs_heap_size_used_bytes"] ?? Infinity)
      if (process.platform !== "linux") return
      assert.isAbove(seen["process_open_fds"] ?? 0, 3)
      assert.isAtLeast(seen["process_max_fds"] ?? 0, seen["process_open_fds"] ?? 0)
    }))

  it.live("reports limits, certificates, refused copies, and the versions of connected servers", () =>
    Effect.gen(function*() {
      const { node, url } = yield* serving()
      const peer = { problem: undefined, reason: undefined, ageMs: 0, roundTripMs: undefined }
      const copy = { originalUrl: "http://127.0.0.1:7102", url: "http://127.0.0.1:7105", ageMs: 0 }
      node.status = {
        ...node.status,
        limits: [{ name: "store-bytes", used: 5, max: 100 }],
        certificates: [{ name: "ca", validUntilMs: 1_700_000_000_000 }],
        peers: [
          { ...peer, id: "n2", version: "0.2.0", copy },
          { ...peer, id: "n3" },
          { ...peer, id: "n4", problem: "Silent" }
        ]
      }
      const seen = yield* scrape(url)
      assert.deepInclude(seen, {
        "titan_limit_used{limit=\"store-bytes\"}": 5,
        "titan_limit_max{limit=\"store-bytes\"}": 100,
        "titan_certificate_expiry_timestamp_seconds{certificate=\"ca\"}": 1_700_000_000,
        "titan_peer_copy_refused{peer=\"n2\"}": 1,
        "titan_peer_info{peer=\"n2\",version=\"0.2.0\"}": 1,
        "titan_peer_info{peer=\"n3\",version=\"unknown\"}": 1
      })
      assert.isFalse(Object.keys(seen).some((name) => name.includes("n4")))
    }))

  it.live("reports durations as a histogram with cumulative buckets", () =>
    Effect.gen(function*() {
      const { node, url } = yield* serving()
      for (const seconds of [0.00004, 0.00005, 0.003, 60]) {
        Histogram.add(node.measures.counts.proposalSeconds, seconds)
      }
      const seen = yield* scrape(url)
      const buckets = Object.entries(seen).filter(([name]) => name.startsWith("titan_proposal_duration_seconds_bucket"))
      assert.deepStrictEqual(buckets.map(([, count]) => count), [2, 2, 2, 2, 2, 2, ...Array(11).fill(3), 4])
      assert.strictEqual(seen["titan_proposal_duration_seconds_bucket{le=\"0.00005\"}"], 2)
      assert.strictEqual(seen["titan_proposal_duration_seconds_bucket{le=\"+Inf\"}"], 4)
      assert.strictEqual(seen["titan_proposal_duration_seconds_count"], 4)
      assert.closeTo(seen["titan_proposal_duration_seconds_sum"] ?? 0, 60.00309, 1e-9)
    }))

  it.live("requires a token with the role read if the server requires tokens", () =>
    Effect.gen(function*() {
      const reader = Tokens.create("prometheus", "read")
      const entries = Tokens.parse(reader.line)
      assert(!("problem" in entries))
      const routes = Layer.merge(
        Metrics.layer(),
        KvHttp.layer({ urlOf: () => undefined, tokens: new Tokens.Tokens(entries) })
      )
      const url = yield* FakeNode.serve(FakeNode.make(), routes)
      const asked = (headers: Record<string, string>) => send(`${url}/metrics`, "GET", undefined, headers)
      for (const headers of [{}, { authorization: `Bearer ${reader.token}x` }]) {
        const refused = yield* asked(headers)
        assert.strictEqual(refused.status, 401)
        assert.notInclude(refused.body.toString(), "titan_raft")
      }
      const answered = yield* asked({ authorization: `Bearer ${reader.token}` })
      assert.strictEqual(answered.status, 200)
      assert.include(answered.body.toString(), "titan_raft_term 1")
    }))

  it("escapes the values of labels", () => {
    const samples = [{ labels: { peer: "a\"b\\c\nd" }, value: 1 }]
    assert.strictEqual(
      PrometheusText.format([{ name: "one", type: "gauge", help: "One", samples }]),
      "# HELP one One\n# TYPE one gauge\none{peer=\"a\\\"b\\\\c\\nd\"} 1\n"
    )
  })
})

describe("titan_raft_failures_tolerated", () => {
  const tolerated = (ages: ReadonlyArray<number | undefined>) => {
    const node = FakeNode.make()
    const others = ages.map((_, i) => `n${i + 2}`)
    const followers = ages.map((contactAgeMs, i) => ({
      id: `n${i + 2}`,
      progress: "Replicate" as const,
      matchIndex: 0,
      contactAgeMs
    }))
    node.status = { ...node.status, followers, configuration: Configuration.ofVoters(["n1", ...others]) }
    return Effect.map(
      Effect.provide(Metrics.text(), Context.make(RaftNode, node.service)),
      (text) => parsed(text)["titan_raft_failures_tolerated"]
    )
  }

  it.effect("counts the voters that answered recently, and not those that never did", () =>
    Effect.gen(function*() {
      assert.strictEqual(yield* tolerated([10, 20]), 1)
      assert.strictEqual(yield* tolerated([10, undefined]), 0)
      assert.strictEqual(yield* tolerated([10, 20, 9000]), 0)
      assert.strictEqual(yield* tolerated([10, 20, 30, 9000]), 1)
      assert.strictEqual(yield* tolerated([]), 0)
    }))
})

describe("Metrics.text", () => {
  it.effect("works for nodes without Titan's HTTP server, and leaves out metrics without a source", () =>
    Effect.gen(function*() {
      const seen = parsed(yield* Effect.provide(Metrics.text(), Context.make(RaftNode, FakeNode.make().service)))
      assert.strictEqual(seen["titan_raft_term"], 1)
      assert.notProperty(seen, "titan_event_loop_blocked_total")
      assert.notProperty(seen, "titan_wal_write_bytes_count")
    }))
})

describe("docs/reference/metrics.md", () => {
  it("lists exactly the metrics of the code, with the same texts", () => {
    const page = readFileSync(join(import.meta.dirname, "../../../docs/reference/metrics.md"), "utf8")
    const rows = page.split("\n").filter((line) => /^\| `(?:titan|process|nodejs)_/.test(line))
    assert.deepStrictEqual(
      rows,
      catalogue.map(({ help, labels, name, type }) =>
        `| \`${name}${labels.length === 0 ? "" : `{${labels.join(",")}}`}\` | ${type} | ${help} |`
      )
    )
  })
})
