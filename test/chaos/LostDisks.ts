/**
 * The manual's procedures for lost data: a voter loses its disk, is removed, and returns empty
 * under its id; or the operator deletes the file `disks`.
 *
 * The operator repeats each command until it succeeds, and a supervisor restarts the server. So a
 * procedure that doesn't end is a violation, whatever other faults it has met.
 */
import { renameSync, rmSync } from "node:fs"
import { join } from "node:path"
import { Journal } from "../processes/diskJournal.ts"
import { losePower, setFaults } from "../processes/powerLoss.ts"
import { type Cluster, sleep, statusOf, until } from "./Cluster.ts"
import { recoveryMsMax } from "./Ending.ts"
import { type Begin, type Context, freeServer } from "./Faults.ts"
import { ask, changing, isDone, membersOf, settleIn } from "./Members.ts"
import type { Kind } from "./Plan.ts"
import type { Server } from "./Server.ts"

const nothing = async (): Promise<void> => {}

const retryMs = 300
/** Limit on the wait for the moment of a fault, which other faults can delay. */
const momentMsMax = 5000
/** Limits on the time that another server stays down, by whether the others are a majority. */
const absentMsMax = { spared: 20_000, needed: 3000 }

/** Clusters in which a procedure is under way. The manual allows only one at a time. */
const busy = new WeakSet<Cluster>()

const oneAtATime = (begin: Begin): Begin => async (context) => {
  if (busy.has(context.cluster)) return undefined
  busy.add(context.cluster)
  try {
    return await begin(context)
  } finally {
    busy.delete(context.cluster)
  }
}

/** Gives the server an empty disk, and keeps the lost one for the checks at the end. */
const loseDisk = async (server: Server): Promise<void> => {
  await server.stop("SIGKILL")
  const { controlDir, dataDir } = server.settings
  const kept = `${dataDir}-lost-${server.lostDisks.length + 1}`
  renameSync(dataDir, kept)
  server.lostDisks.push(kept)
  // A later power loss must not undo the writes of the lost disk on the new one.
  const journal = new Journal(controlDir)
  journal.forget()
  journal.close()
}

/**
 * Returns the list with which the cluster began, as a StatefulSet keeps it. If that no longer leads
 * to the cluster, returns the present addresses.
 */
const listFor = ({ firstAddresses, present }: Cluster, server: Server): ReadonlyMap<string, string> => {
  const unmoved = present.filter(({ address, id }) => firstAddresses.get(id) === address)
  const isValid = unmoved.includes(server) && 2 * unmoved.length > firstAddresses.size
  return isValid ? firstAddresses : new Map(present.map(({ address, id }) => [id, address]))
}

/** Kills another server. Returns a function that starts it again, unless it runs by then. */
const takeAnotherDown = async (context: Context, when: string, limitMs: number): Promise<() => void> => {
  const other = await freeServer(context)
  if (other === undefined || other.isTaken) return () => {}
  other.isTaken = true
  await other.stop("SIGKILL")
  context.step(`another server is down ${when}`, other)
  let isBack = false
  const bringBack = (): void => {
    if (isBack) return
    isBack = true
    clearTimeout(timer)
    other.isTaken = false
    if (!other.isRetired) other.start()
  }
  const timer = setTimeout(bringBack, limitMs)
  return bringBack
}

/** Does the work of the supervisor and the operator, and returns the server's role. */
const tend = async (context: Context, server: Server): Promise<string | undefined> => {
  server.start()
  const { leader, members } = await membersOf(context)
  const role = members.find(({ id }) => id === server.id)?.role
  // A server with --join needs this only if a repeated removal has undone its own request.
  if (leader !== undefined && role === undefined && server.isRunning && server.isReady) {
    await ask(context, "/v1/members", "POST", { id: server.id, url: server.address })
  }
  return role
}

/** Faults for a server that catches up. Each ends by itself. */
const hiccups: Readonly<Record<string, (context: Context, server: Server) => Promise<unknown>>> = {
  "kill": (_, server) => server.stop("SIGKILL"),
  "power loss": async ({ draws }, server) => {
    await server.stop("SIGKILL")
    losePower(server.settings.controlDir, { seed: draws.below(2 ** 32) })
  },
  "pause": async ({ draws }, server) => {
    server.pause()
    await sleep(draws.between(500, 3000))
    server.resume()
  },
  "stalled disk": async ({ draws }, { settings: { controlDir } }) => {
    setFaults(controlDir, { stall: true })
    await sleep(draws.between(500, 3000))
    setFaults(controlDir, {})
  },
  // It outlasts an election timeout, so that the server would use any vote that it believes in.
  "stalled network": async ({ cluster, draws }, server) => {
    const lift = cluster.network.impose((_, to) => to === server.id ? { passage: "hold" } : undefined)
    await sleep(draws.between(2000, 5000))
    lift()
  }
}

/** Disturbs the catch-up, once the server is added or once it has its first snapshot. */
const disturb = async (context: Context, server: Server): Promise<void> => {
  const { cluster, draws, step } = context
  const received = server.snapshotsReceived
  const hasSnapshot = () => server.snapshotsReceived > received
  // A slow network leaves time between the steps of the catch-up.
  const lift = cluster.network.impose((_, to) => to === server.id ? { delayMs: 100 } : undefined)
  await until(async () => (await tend(context, server)) !== undefined && server.isReady, recoveryMsMax)
  for (let left = draws.between(0, 3); left > 0; left--) {
    server.start()
    await until(() => server.isReady, momentMsMax, 5)
    if (draws.happens(0.6)) await until(hasSnapshot, momentMsMax, 5)
    else await sleep(draws.between(0, 500))
    const [name, hiccup] = draws.pick(Object.entries(hiccups))
    step(`${name} ${hasSnapshot() ? "after" : "before"} the first snapshot`, server)
    await hiccup(context, server)
  }
  lift()
}

/** Returns the step that did not succeed in time, if any. */
const replaceDisk = async (context: Context, server: Server, args: () => ReadonlyArray<string>) => {
  const { cluster, draws, step } = context
  const { commitIndex, voters } = await membersOf(context)
  await loseDisk(server)
  server.removedAfter = commitIndex
  server.args = args()
  server.needsDoors = true
  // Its own door stays shut, so that faults of the network reach it.
  await cluster.openDoors(cluster.present.filter((other) => other !== server))
  if (draws.happens(0.4)) {
    step("the empty server starts before its removal", server)
    server.start()
    await until(() => !server.isRunning, momentMsMax)
  }
  const isAnotherDown = draws.happens(0.5)
  const takeDown = (when: string) =>
    takeAnotherDown(context, when, voters.length > 2 ? absentMsMax.spared : absentMsMax.needed)
  // `voters` lacks this server. With fewer than four others, the removal needs them all.
  const early = isAnotherDown && voters.length >= 4 ? await takeDown("from the removal on") : undefined
  const isRemoved = async () => isDone(await ask(context, `/v1/members/${server.id}`, "DELETE"))
  if (!(await until(isRemoved, recoveryMsMax, retryMs))) return "was not removed"
  const bringBack = early ?? (isAnotherDown ? await takeDown("after the removal") : undefined)
  await disturb(context, server)
  const isVoter = await until(async () => (await tend(context, server)) === "voter", recoveryMsMax, retryMs)
  bringBack?.()
  if (!isVoter) return "did not become a voter"
  const isSettled = async () => {
    server.start()
    return settleIn(cluster, server, retryMs)
  }
  return await until(isSettled, recoveryMsMax) ? undefined : "did not catch up"
}

const emptyReturn = (argsOf: (cluster: Cluster, server: Server) => ReadonlyArray<string>): Begin =>
  oneAtATime(async (context) => {
    const { cluster, draws, violate } = context
    const { leader, voters } = await membersOf(context)
    const free = cluster.present.filter(({ id, isTaken }) => voters.includes(id) && !isTaken)
    if (voters.length < 3 || free.length === 0) return undefined
    // The oldest server votes in the most snapshots.
    const preferred = draws.happens(0.5) ? free[0] : free.find((one) => one === leader)
    const server = preferred !== undefined && draws.happens(0.7) ? preferred : draws.pick(free)
    server.isTaken = true
    const problem = await changing(server, () => replaceDisk(context, server, () => argsOf(cluster, server)))
    server.isTaken = false
    if (problem !== undefined) violate(`Returns: ${server.id} ${problem} within ${recoveryMsMax} ms`)
    return { what: server.id, end: nothing }
  })

/** The manual allows this for a damaged file, unless another server has lost its disk meanwhile. */
const deleteDisksFile = oneAtATime(async (context) => {
  const server = await freeServer(context)
  if (server === undefined || server.isTaken || server.isChanging) return undefined
  const { leader, members } = await membersOf(context)
  if (leader === undefined || server.isTaken || !members.some(({ id }) => id === server.id)) return undefined
  server.isTaken = true
  await changing(server, async () => {
    await server.stop("SIGTERM")
    rmSync(join(server.settings.dataDir, "disks"), { force: true })
    server.start()
    if (await until(async () => (await statusOf(server))?.leader?.id !== undefined, recoveryMsMax)) return
    context.violate(`Recovery: without its file disks, ${server.id} found no leader within ${recoveryMsMax} ms`)
  })
  server.isTaken = false
  return { what: server.id, end: nothing }
})

export const lostDisks = {
  "empty return by join": emptyReturn((cluster, server) => cluster.argsToJoin(server)),
  "empty return by list": emptyReturn((cluster, server) => cluster.argsWithList(server, listFor(cluster, server))),
  "delete the file disks": deleteDisksFile
} satisfies Partial<Record<Kind, Begin>>
