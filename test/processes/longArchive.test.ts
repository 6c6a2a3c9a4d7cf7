/**
 * An archive with the logs of a busy month must not fill a small heap.
 *
 * @module-tag long/limits
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { execFile } from "node:child_process"
import { rmSync } from "node:fs"
import { join } from "node:path"
import { promisify } from "node:util"
import * as ObjectNames from "../../src/features/archive/formats/ObjectNames.ts"
import * as Titan from "../cli/titan.ts"
import { type Fault, mockS3 } from "../features/archive/mockS3.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const count = 3_000_000
const pageLogs = 1000
const smallHeap = "--max-old-space-size=256"
const location = "s3://bucket"
const main = join(import.meta.dirname, "../../dist/main.js")

const runNode = (args: ReadonlyArray<string>, env: Record<string, string> = {}) =>
  Effect.promise((signal) => promisify(execFile)(process.execPath, [smallHeap, ...args], { env, signal }))

const until = (isMet: () => boolean) =>
  Effect.timeout(Effect.repeat(Effect.void, { schedule: Schedule.spaced(100), until: isMet }), "1 minute")

/** Adds an earlier base to the history, and the names of the logs from there to the real base. */
const lengthen = ({ faults, objects }: Effect.Success<typeof mockS3>) => {
  const [name, bytes] = [...objects].find(([key]) => key.includes("/base/")) ?? assert.fail()
  const [, history = "", index, timeMs] = /^(.*)\/base\/(\d+)-(\d+)/.exec(name) ?? []
  const end = Number(index)
  const timeOf = (at: number): number => Number(timeMs) - (end - at)
  const nameOf = (at: number): string =>
    ObjectNames.ofLog(history, {
      first: at,
      last: at,
      earliestMs: timeOf(at),
      latestMs: timeOf(at),
      merges: 0,
      lastCrc: 0
    })
  const listed = { logs: 0 }
  const list: Fault = (response, { query }) => {
    const token = query.get("continuation-token")
    const after = Number(/log\/(\d+)/.exec(token ?? query.get("start-after") ?? "")?.[1] ?? 0)
    const first = Math.max(end - count + 1, token === null ? after : after + 1)
    if (query.get("prefix") !== `${history}/log/` || first > end) return false
    const names = Array.from({ length: Math.min(pageLogs, end - first + 1) }, (_, i) => nameOf(first + i))
    const contents = names.map((key) => `<Contents><Key>${key}</Key><Size>300000</Size></Contents>`).join("")
    const next = `<IsTruncated>true</IsTruncated><NextContinuationToken>+/=&amp;${names.at(-1)}</NextContinuationToken>`
    listed.logs += names.length
    faults.push(list)
    return response.end(`<ListBucketResult>${next}${contents}</ListBucketResult>`)
  }
  faults.push(list)
  objects.set(ObjectNames.ofBase(history, { index: end - count, timeMs: timeOf(end - count) }), bytes)
  return listed
}

describe("with 3 million logs and a heap of 256 MiB", { timeout: 600_000 }, () => {
  it.live("a server goes on uploading, and a restore has its last write", () =>
    Effect.gen(function*() {
      const s3 = yield* mockS3
      const root = yield* temporaryDirectory
      const env = { ...s3.env, AWS_EC2_METADATA_DISABLED: "true", NODE_OPTIONS: smallHeap }
      const args = ["--archive", location, "--log-tail-entries", "1"]
      const cluster = yield* LocalCluster.make({ size: 1, root, args, envOf: () => env })
      const node = yield* cluster.leader
      const titan = Effect.fnUntraced(function*(...words: ReadonlyArray<string>) {
        const { code, stderr, stdout } = yield* Titan.run(words, { env: { ...env, TITAN_ENDPOINTS: node.url } })
        assert.strictEqual(code, 0, stderr)
        return stdout
      })
      yield* until(() => [...s3.objects.keys()].some((key) => key.includes("/base/")))
      // The server must drop its first entries, which the generated names would contradict.
      for (const value of ["1", "2"]) yield* titan("put", "k", value)
      yield* titan("snapshot", "take")
      yield* node.stop("SIGTERM")
      const listed = lengthen(s3)
      yield* node.start
      yield* until(() => listed.logs >= 40_000)
      yield* titan("put", "k", "last")
      yield* node.stop("SIGTERM")
      assert.isBelow(listed.logs, 100_000)

      rmSync(node.dataDir, { recursive: true })
      const restore = ["snapshot", "restore", location, "--id", node.id, "--data-dir", node.dataDir]
      yield* runNode([main, ...restore, "--peer", `${node.id}=${node.url}`], env)
      assert.isAbove(listed.logs, count)
      yield* node.start
      assert.include(yield* titan("get", "k"), "last")
    }))

  it.live("the check of an archive verifies every object", () =>
    Effect.gen(function*() {
      const { stdout } = yield* runNode([join(import.meta.dirname, "longArchiveCheck.ts"), String(count)])
      assert.deepInclude(JSON.parse(stdout), {
        objects: count + 1,
        downloads: count,
        periods: [count + 1],
        damaged: []
      })
    }))
})
