/**
 * A scripted fault: a voter dies right after its vote, and after its restart another candidate asks
 * it for a vote in the same term.
 *
 * Pre-vote makes this hard to arrange, because no server becomes a candidate in a term that a
 * majority has left. The script uses three servers, A, V and C, whose leader of term t - 1 is gone:
 *
 * 1. C asks for pre-votes. V grants one, and the network holds that answer back.
 * 2. A could not reach the others until now. It wins V's vote in term t.
 * 3. V is killed before A's first entry arrives, because that entry would make V's log the longer
 *    one.
 * 4. V restarts, A is cut off, and the held answer is delivered. C now has a majority of pre-votes
 *    and becomes a candidate in term t.
 *
 * A voter that remembers its vote refuses C. A voter that forgot it writes a second vote in one
 * term, which `Votes.ts` finds on its disk, and the term has two leaders.
 *
 * The fault needs three servers. Each gets its own election timeout until the fault ends.
 */
import { type Cluster, sleep, statusOf, until } from "./Cluster.ts"
import type { Begin } from "./Faults.ts"
import * as Logs from "./Logs.ts"
import type { Server } from "./Server.ts"

/**
 * Election timeouts. `first` (A) becomes a candidate soon after it is connected. `voter` (V) has
 * a short minimum, so that it grants votes again soon after a start, and a long maximum, so that it
 * rarely becomes a candidate. `second` (C) becomes a candidate late and stays one for long.
 */
const timeouts = { first: "3000-6000", voter: "1500-60000", second: "15000-30000" }
/**
 * Delay of the held messages: short enough that the connection does not look dead, and long enough
 * to react before they arrive.
 */
const travelMs = 200
const loyaltyMs = 2000
const stepMsMax = 60_000
const lookEveryMs = 15

const withTimeout = (args: ReadonlyArray<string>, range: string): ReadonlyArray<string> =>
  args.map((arg, i) => args[i - 1] === "--election-timeout-ms" ? range : arg)

const isStanding = async (server: Server): Promise<boolean> => {
  const role = (await statusOf(server))?.role
  return role === "PreCandidate" || role === "Candidate"
}

interface Cast {
  readonly first: Server
  readonly voter: Server
  readonly second: Server
}

/**
 * Runs the script and returns its result for the timeline. Adds to `lifts` the functions that end
 * its network conditions.
 */
const play = async (cluster: Cluster, { first, second, voter }: Cast, lifts: Array<() => void>): Promise<string> => {
  const { network } = cluster
  const isBetween = (one: Server, other: Server) => (from: string, to: string) =>
    (from === one.id && to === other.id) || (from === other.id && to === one.id)
  const ofFirstAndSecond = isBetween(first, second)
  const ofFirstAndVoter = isBetween(first, voter)
  lifts.push(network.impose((from, to) => ofFirstAndSecond(from, to) ? { passage: "hold" } : undefined))
  const letFirstBeHeard = network.impose((from, to) => ofFirstAndVoter(from, to) ? { passage: "hold" } : undefined)
  lifts.push(letFirstBeHeard)
  for (const server of [first, voter, second]) server.start()
  if (!(await until(() => voter.isConnectedTo(second.id), stepMsMax))) {
    return `${voter.id} did not connect to ${second.id}`
  }
  const isGrant = (from: string, to: string) => from === voter.id && to === second.id
  lifts.push(network.impose((from, to) => isGrant(from, to) ? { delayMs: travelMs, isOwnOnly: true } : undefined))
  if (!(await until(() => isStanding(second), stepMsMax, lookEveryMs))) return `${second.id} did not become a candidate`
  const letGrantThrough = network.impose((from, to) =>
    isGrant(from, to) ? { passage: "hold", isOwnOnly: true } : undefined
  )
  lifts.push(letGrantThrough)
  lifts.push(network.impose((from, to) => from === first.id && to === voter.id ? { delayMs: travelMs } : undefined))
  const led = first.leaderships
  letFirstBeHeard()
  if (!(await until(() => first.leaderships > led, stepMsMax, lookEveryMs))) return `${first.id} was not elected`
  await voter.stop("SIGKILL")
  lifts.push(network.impose((from, to) => ofFirstAndVoter(from, to) ? { passage: "hold" } : undefined))
  voter.start()
  const isBack = await until(() => voter.isReady && second.isConnectedTo(voter.id), stepMsMax)
  if (!isBack) return `${second.id} did not reconnect to ${voter.id}`
  await sleep(loyaltyMs)
  const stood = second.leaderships
  letGrantThrough()
  await until(() => second.leaderships > stood, 3000)
  return `${second.id} ${second.leaderships > stood ? "was elected, too" : "was refused"}`
}

/**
 * Assigns the roles. The voter is the server with the shortest log, because a voter refuses
 * candidates with a shorter log than its own.
 */
const castOf = async (servers: ReadonlyArray<Server>): Promise<Cast | undefined> => {
  const ends = await Promise.all(servers.map(async (server) => {
    const { entries, prev } = await Logs.read(server.id, server.settings.dataDir, 0)
    return { server, last: entries.at(-1) ?? prev }
  }))
  const [shortest, ...others] = ends.toSorted((a, b) => a.last.term - b.last.term || a.last.index - b.last.index)
  const [first, second] = others
  return shortest && first && second && { voter: shortest.server, first: first.server, second: second.server }
}

export const restartVoter: Begin = async ({ cluster, draws }) => {
  if (cluster.present.length !== 3) return undefined
  const three = draws.shuffled(cluster.present)
  const args = three.map((server) => server.args)
  for (const server of three) server.isTaken = true
  await Promise.all(three.map((server) => server.stop("SIGKILL")))
  const cast = await castOf(three)
  if (cast === undefined) return undefined
  const { first, second, voter } = cast
  first.args = withTimeout(first.args, timeouts.first)
  voter.args = withTimeout(voter.args, timeouts.voter)
  second.args = withTimeout(second.args, timeouts.second)
  const lifts: Array<() => void> = []
  const what = await play(cluster, cast, lifts)
  return {
    what: `${first.id}, ${voter.id}, ${second.id}: ${what}`,
    end: async () => {
      for (const lift of lifts) lift()
      for (const [i, server] of three.entries()) {
        server.args = args[i] ?? server.args
        server.start()
        server.isTaken = false
      }
      await until(async () => (await cluster.look()).leader !== undefined, stepMsMax)
    }
  }
}
