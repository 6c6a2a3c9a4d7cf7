/**
 * The end of a run: heals the cluster and waits for its recovery, reads all data back, stops the
 * processes and runs all checks.
 */
import { createHash } from "node:crypto"
import { existsSync } from "node:fs"
import { basename } from "node:path"
import { isPack } from "../../src/services/machine/interface/Packs.ts"
import { Draws } from "../../src/testing/Draws.ts"
import { askOnce } from "./Ask.ts"
import type { Changes } from "./Changes.ts"
import * as Checks from "./Checks.ts"
import { type Cluster, sleep, statusOf, stopGracefully, until } from "./Cluster.ts"
import * as Logs from "./Logs.ts"
import { settle } from "./Members.ts"
import * as OrderChecks from "./OrderChecks.ts"
import type { Recording } from "./Recording.ts"
import type { Server } from "./Server.ts"
import { pathOf, plain } from "./Stores.ts"
import * as Votes from "./Votes.ts"
import { callerOf, type World } from "./World.ts"

/**
 * Limit on the recovery after the last fault. The cluster may need elections and log repair, on a
 * busy machine.
 */
export const recoveryMsMax = 180_000

/** Limit on the time until servers that have all caught up are connected to each other. */
const connectMsMax = 30_000

/**
 * Returns whether every server has applied the same log to its end. Call it once clients have
 * stopped writing.
 */
const areEqual = async (servers: ReadonlyArray<Server>): Promise<boolean> => {
  const all = await Promise.all(servers.map((server) => statusOf(server)))
  const [first] = all
  return first !== undefined &&
    all.every((one) =>
      one?.leader?.id !== undefined && one.lastApplied === first.lastLogIndex && one.lastLogIndex === first.lastLogIndex
    )
}

/** Returns whether every server follows a leader and has applied `index`. */
const haveApplied = async (servers: ReadonlyArray<Server>, index: number): Promise<boolean> => {
  const all = await Promise.all(servers.map((server) => statusOf(server)))
  return all.every((one) => one?.leader?.id !== undefined && one.lastApplied >= index)
}

/**
 * Starts all servers and waits until each has joined, follows a leader and has applied what was
 * committed. Returns `undefined` if that does not happen in time. Clients may continue meanwhile.
 */
export const recover = async (cluster: Cluster, recording: Recording): Promise<ReadonlyArray<Server> | undefined> => {
  for (const server of cluster.present) {
    server.resume()
    server.start()
  }
  const endMs = performance.now() + recoveryMsMax
  const members = await settle(cluster, recoveryMsMax)
  if ("problem" in members) {
    recording.violate(`Recovery: the cluster was not whole within ${recoveryMsMax} ms: ${members.problem}`)
    return undefined
  }
  const { statuses } = await cluster.look()
  const index = Math.max(...statuses.map(({ commitIndex }) => commitIndex))
  if (await until(() => haveApplied(members, index), Math.max(1000, endMs - performance.now()))) return members
  const now = await Promise.all(members.map((server) => statusOf(server)))
  recording.violate(`Recovery: not all have applied ${index} within ${recoveryMsMax} ms: ${JSON.stringify(now)}`)
  return undefined
}

interface Page {
  readonly items: ReadonlyArray<{ readonly key: string; readonly value: string; readonly revision: number }>
  readonly more: boolean
}

/** Returns all data of one server, by stale reads that involve no other server. */
const contentOf = async (server: Server) => {
  const hash = createHash("sha256")
  const values = new Map<string, string>()
  let after: string | undefined
  let appliedIndex = 0
  for (;;) {
    const from = after === undefined ? "" : `&after=${encodeURIComponent(after)}`
    const path = `/v1/kv?consistency=stale&limit=1000${from}`
    const reply = await askOnce(server.url, { method: "GET", path, timeoutMs: 10_000 })
    if (reply._tag !== "Answered" || reply.status !== 200) return undefined
    const page: Page = JSON.parse(reply.text)
    appliedIndex = Number(reply.headers.get("titan-applied-index"))
    for (const { key, revision, value } of page.items) {
      hash.update(JSON.stringify([key, revision, value]))
      values.set(key, Buffer.from(value, "base64").toString())
      after = key
    }
    if (!page.more) break
  }
  return { appliedIndex, keys: values.size, digest: hash.digest("hex").slice(0, 16), values }
}

/** Reads every key of the history once more, so that the history shows the effect of each write. */
const readBack = async (world: World): Promise<void> => {
  const { recording } = world
  const keys = [...new Set(recording.history.map(({ key }) => key))]
  const reader = async (i: number): Promise<void> => {
    const store = plain(callerOf(world, i), 5000)
    let client = recording.newClient()
    for (let key = keys.pop(); key !== undefined; key = keys.pop()) {
      const asked = { op: "get" as const, key, value: null, expected: null }
      for (let attempt = 0;; attempt++) {
        const read = await recording.record("last get, http", client, asked, () => store.ask(asked))
        client = read.client
        if (read.outcome._tag === "Done") break
        if (attempt === 50) {
          recording.violate(`Recovery: ${pathOf(key)} cannot be read: ${read.outcome.why}`)
          break
        }
        await sleep(100)
      }
    }
  }
  await Promise.all(Array.from({ length: 8 }, (_, i) => reader(i)))
}

/**
 * Compares the data of all members with each other and with the recorded counters and lists.
 * Returns the index that all have applied.
 */
const compareContents = async (members: ReadonlyArray<Server>, recording: Recording): Promise<number> => {
  const contents = new Map<string, NonNullable<Awaited<ReturnType<typeof contentOf>>>>()
  for (const server of members) {
    const content = await contentOf(server)
    if (content === undefined) recording.violate(`Agreement: ${server.id} does not say what it holds`)
    else contents.set(server.id, content)
  }
  const [first] = contents.values()
  const values = first?.values ?? new Map<string, string>()
  const numbers = new Map(Array.from(values, ([key, value]) => [key, Number(value)]))
  for (const finding of Checks.agreement(contents)) recording.violate(finding)
  for (const finding of Checks.counters(recording.counters, numbers)) recording.violate(finding)
  for (const finding of Checks.lists(recording.lists, values)) recording.violate(finding)
  return first?.appliedIndex ?? 0
}

/** Returns the members that have no connection to a server whose id has had another disk. */
const refusals = async (members: ReadonlyArray<Server>): Promise<ReadonlyArray<string>> => {
  const returned = members.filter(({ lostDisks }) => lostDisks.length > 0)
  const found = await Promise.all(members.map(async (server) => {
    const { peers = [] } = await statusOf(server) ?? {}
    return returned
      .filter((other) => other !== server && peers.find(({ id }) => id === other.id)?.contactAgeMs !== 0)
      .map(({ id }) => `Returns: ${server.id} has no connection to the new disk of ${id}`)
  }))
  return found.flat()
}

/**
 * Stops all servers and compares the logs and votes on their disks. A lost disk counts as a server
 * of its own, because its successor has made none of its promises.
 */
const compareLogs = async (
  cluster: Cluster,
  members: ReadonlyArray<Server>,
  appliedIndex: number,
  recording: Recording
): Promise<{ readonly entries: number; readonly packs: number; readonly votes: number }> => {
  await Promise.all(
    cluster.servers.filter(({ isRunning }) => isRunning).map(async (server) => {
      const problem = await stopGracefully(server)
      if (problem !== undefined) recording.violate(problem)
    })
  )
  const logs: Array<Logs.ServerLog> = []
  let votes = 0
  for (const server of cluster.servers) {
    const { id, lostDisks, settings: { dataDir } } = server
    for (const directory of [...lostDisks, dataDir].filter((one) => existsSync(one))) {
      const name = basename(directory)
      const applied = directory === dataDir && members.includes(server) ? appliedIndex : 0
      try {
        const promised = await Votes.read(directory)
        votes += promised.length
        for (const finding of Votes.kept(name, promised)) recording.violate(finding)
        logs.push({ ...await Logs.read(id, directory, applied), id: name })
      } catch (error) {
        recording.violate(`Logs: ${name} cannot be read back: ${error instanceof Error ? error.message : error}`)
      }
    }
  }
  for (const finding of Logs.matching(logs)) recording.violate(finding)
  const entries = logs.flatMap((log) => log.entries)
  const packs = entries.filter(({ payload }) => "bytes" in payload && isPack(payload.bytes)).length
  return { entries: entries.length, packs, votes }
}

export interface Checked {
  readonly entries: number
  readonly packs: number
  readonly votes: number
  readonly checkMs: number
}

/** Runs all checks on a cluster that has recovered. */
export const check = async (world: World, members: ReadonlyArray<Server>, changes: Changes): Promise<Checked> => {
  const { cluster, recording } = world
  await readBack(world)
  if (!(await until(() => areEqual(members), recoveryMsMax))) {
    recording.violate("Recovery: not all have the same log in the end")
  }
  if (!(await until(async () => (await refusals(members)).length === 0, connectMsMax))) {
    for (const finding of await refusals(members)) recording.violate(finding)
  }
  const appliedIndex = await compareContents(members, recording)
  const compared = await compareLogs(cluster, members, appliedIndex, recording)
  const startMs = performance.now()
  checkHistory(world, changes)
  return { ...compared, checkMs: Math.round(performance.now() - startMs) }
}

/** Runs the checks that need no servers. They are all that is left if a cluster did not recover. */
export const checkHistory = ({ recording }: World, changes: Changes): void => {
  const { history, leases, staleReads, transactions } = recording
  const findings = [
    ...Checks.linearizable(history),
    ...Checks.stale(staleReads, history),
    ...OrderChecks.transactions(transactions, changes),
    ...OrderChecks.puts(history, changes),
    ...OrderChecks.leases(leases, changes)
  ]
  for (const finding of findings) recording.violate(finding)
}

/** Returns draws for the choices of clients, which the plan does not contain. */
export const clientDraws = (seed: number): Draws => new Draws(seed ^ 0x5eed)
