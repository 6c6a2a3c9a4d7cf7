// Drives three servers with Raft's pure core alone: no Effect, sockets, files or timers.
// Run it with `node examples/pure-core.ts`.
import * as Configuration from "titan-raft/Configuration"
import * as Step from "titan-raft/Step"

interface Server {
  readonly id: string
  /** Only the disk survives a crash. */
  readonly disk: { hardState: Step.HardState; entries: Array<Step.Entry> }
  state: Step.NodeState | undefined
  /** The state machine: the sum of all commands. */
  total: number
}

const ids = ["n1", "n2", "n3"]
const configuration = Configuration.ofVoters(ids)
const emptyDisk = (): Server["disk"] => ({ hardState: { term: 0, votedFor: undefined }, entries: [] })
const servers = ids.map((id): Server => ({ id, disk: emptyDisk(), state: undefined, total: 0 }))
const network: Array<{ from: string; to: string; message: Step.Message }> = []
let nowMs = 0
let starts = 0

const start = (server: Server): void => {
  server.state = Step.restart({ id: server.id, configuration, seed: ++starts, nowMs, ...server.disk })
  server.total = 0
}

/** Gives an event to a server, and carries out its commands. Snapshots and reads need more. */
const handle = (server: Server | undefined, event: Step.Event): void => {
  if (server?.state === undefined) return
  const { disk, id } = server
  const { commands, state } = Step.step(server.state, event, nowMs)
  server.state = state
  let applied: number | undefined
  for (const command of commands) {
    if (command._tag === "Send") {
      network.push({ from: id, ...command })
    } else if (command._tag === "Persist") {
      const { entries, hardState } = command.write
      disk.hardState = hardState ?? disk.hardState
      if (entries[0] !== undefined) disk.entries.splice(entries[0].index - 1, Infinity, ...entries)
      // These messages promise that the write is durable. Some go to this server itself.
      for (const send of command.then) network.push({ from: id, ...send })
    } else if (command._tag === "Apply") {
      for (const { payload } of Step.entries(state, command)) {
        if (payload._tag === "Command") server.total += payload.bytes[0] ?? 0
      }
      applied = command.to
    }
  }
  if (applied !== undefined) handle(server, { _tag: "Applied", index: applied, logTimeMs: 0 })
}

const leader = (): Server | undefined => servers.find(({ state }) => state?.role._tag === "Leader")

const add = (n: number): void =>
  handle(leader(), { _tag: "Propose", proposals: [{ requestId: n, bytes: Uint8Array.of(n), sequenced: undefined }] })

/** Lets a second pass. Each message takes a millisecond. */
const run = (title: string): void => {
  for (const endMs = nowMs + 1000; nowMs < endMs; nowMs++) {
    for (const { from, message, to } of network.splice(0)) {
      handle(servers.find(({ id }) => id === to), { _tag: "Received", from, message })
    }
    for (const server of servers) handle(server, { _tag: "Ticked" })
  }
  const totals = servers.map(({ state, total }) => state === undefined ? "down" : total)
  process.stdout.write(`${title}: ${leader()?.id} leads, and the totals are ${totals.join(", ")}\n`)
}

servers.forEach(start)
run("election")
add(2)
run("add 2")
const crashed = leader() as Server
crashed.state = undefined
run("crash")
add(3)
run("add 3")
start(crashed)
run("restart")
