/** A server of the release that the variable `RELEASE` names. Its machine is a plain object. */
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

interface State {
  count: number
}

const first = { initial: { count: 0 }, apply: (state: State): number => ++state.count }

const second = (state: (old: State) => State) =>
  upgrade(first, { ...first, version: 2 }, { state, isKnown: () => true })

const releases = {
  first,
  greedy: second((old) => {
    const rows = Array.from({ length: 1000 }, (_, i) => Array<number>(50_000).fill(i))
    return { count: old.count + rows.length }
  }),
  corrected: second((old) => ({ count: old.count + 1000 }))
}

await serve({
  id: values.id,
  directory: values["data-dir"],
  peers: Object.fromEntries(values.peer.map((peer) => peer.split("="))),
  machines: { counter: releases[process.env.RELEASE as keyof typeof releases] }
})
