/** A server whose program keeps refreshing a cache in half of a heap of 256 MiB. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { parseArgs } from "node:util"
import { serve, upgrade } from "titan-raft/promise"

const { values } = parseArgs({
  args: process.argv.slice(3),
  options: {
    id: { type: "string", default: "" },
    listen: { type: "string" },
    "data-dir": { type: "string", default: "" },
    peer: { type: "string", multiple: true, default: [] }
  }
})

const release = readFileSync(join(values["data-dir"], "..", "release"), "utf8")

const orders = (version: number) => ({
  version,
  initial: { all: Array<string>() },
  apply: ({ all }: { all: Array<string> }, text: string): void => void all.push(release === "faulty" ? "" : text),
  query: (): number => version
})

await serve({
  id: values.id,
  directory: values["data-dir"],
  peers: Object.fromEntries(values.peer.map((peer) => peer.split("="))),
  electionTimeoutMs: "2000-4000",
  machines: {
    orders: release === "next"
      ? upgrade(orders(1), orders(2), { state: (old) => structuredClone(old), isKnown: () => true })
      : orders(1)
  }
})

const page = (): Array<number> => Array<number>(4096).fill(1)
const cache = Array.from({ length: 4096 }, page)
let next = 0
setInterval(() => cache[next++ % cache.length] = page(), 1)
