/**
 * Faults of processes, of the network between them and of their disks. Each fault function starts
 * its fault and returns a function that ends it.
 */
import type { Draws } from "../../src/testing/Draws.ts"
import { losePower, setFaults } from "../processes/powerLoss.ts"
import { type Cluster, sleep, statusOf, stopGracefully, until } from "./Cluster.ts"
import type { Condition, Conditions } from "./Network.ts"
import type { Kind } from "./Plan.ts"
import type { Server } from "./Server.ts"

export interface Begun {
  /** The affected servers and the details, for the timeline. */
  readonly what: string
  readonly end: () => Promise<void>
}

export interface Context {
  readonly cluster: Cluster
  readonly draws: Draws
  readonly violate: (text: string) => void
  /** Counts a step of a procedure for the report, and notes it in the timeline. */
  readonly step: (name: string, server: Server) => void
}

/** Returns `undefined` if no server is available for the fault. */
export type Begin = (context: Context) => Promise<Begun | undefined>

const nothing = async (): Promise<void> => {}

/**
 * Returns a running server that no other process fault holds. Often picks the leader, because
 * faults there find the most.
 */
export const freeServer = async ({ cluster, draws }: Context): Promise<Server | undefined> => {
  const prefersLeader = draws.happens(0.4)
  // Sometimes includes a server that is still starting.
  const mayStart = draws.happens(0.2)
  const isFree = ({ isReady, isRunning, isTaken }: Server) => isRunning && !isTaken && (isReady || mayStart)
  const other = draws.unit()
  if (prefersLeader) {
    const { leader } = await cluster.look()
    if (leader !== undefined && isFree(leader)) return leader
  }
  const free = cluster.present.filter(isFree)
  return free[Math.floor(other * free.length)]
}

/** Reserves one server's process from the start of the fault to its end. */
const onServer = (act: (context: Context, server: Server) => Promise<Begun>): Begin => async (context) => {
  const server = await freeServer(context)
  if (server === undefined || server.isTaken) return undefined
  server.isTaken = true
  const { end, what } = await act(context, server)
  return {
    what,
    end: async () => {
      try {
        await end()
      } finally {
        server.isTaken = false
      }
    }
  }
}

const kill = onServer(async (_, server) => {
  await server.stop("SIGKILL")
  return { what: server.id, end: async () => server.start() }
})

const pause = onServer(async (_, server) => {
  server.pause()
  return { what: server.id, end: async () => server.resume() }
})

/**
 * The server's machine disappears: its peers get no end of connection, and data that was not synced
 * is lost.
 */
const powerLoss = onServer(async ({ cluster, draws }, server) => {
  const seed = draws.below(2 ** 32)
  const lift = cluster.network.impose((from, to) =>
    from === server.id || to === server.id ? { keepsOpen: true } : undefined
  )
  await server.stop("SIGKILL")
  const { names, writes } = losePower(server.settings.controlDir, { seed })
  return {
    what: `${server.id}, ${writes} writes and ${names} names lost`,
    end: async () => {
      server.start()
      lift()
    }
  }
})

const all = (act: (context: Context, server: Server) => void): Begin => async (context) => {
  const killed = context.cluster.present.filter(({ isRunning }) => isRunning)
  await Promise.all(killed.map((server) => server.stop("SIGKILL")))
  for (const server of killed) act(context, server)
  return {
    what: killed.map(({ id }) => id).join(" "),
    end: async () => {
      for (const server of killed) if (!server.isRetired) server.start()
    }
  }
}

const killAll = all(() => {})
const powerLossOfAll = all(({ draws }, { settings }) =>
  void losePower(settings.controlDir, draws.happens(0.5) ? {} : { seed: draws.below(2 ** 32) })
)

const leaderMsMax = 10_000

/**
 * Clusters with a rolling restart in progress, because an operator would not start a second one.
 */
const rolling = new WeakSet<Cluster>()

/** Restarts one server after the other, as for an upgrade. */
const rollingRestart: Begin = async ({ cluster, violate }) => {
  if (rolling.has(cluster)) return undefined
  rolling.add(cluster)
  const restarted: Array<string> = []
  for (const server of cluster.present) {
    if (server.isTaken || !server.isUp) continue
    server.isTaken = true
    const problem = await stopGracefully(server)
    if (problem !== undefined) violate(problem)
    server.start()
    await until(async () => (await statusOf(server))?.leader?.id !== undefined, leaderMsMax)
    server.isTaken = false
    restarted.push(server.id)
  }
  rolling.delete(cluster)
  return { what: restarted.join(" "), end: nothing }
}

/** Imposes network conditions until the fault ends. */
const imposing = (context: Context, what: string, conditions: Conditions): Begun => {
  const lift = context.cluster.network.impose(conditions)
  return { what, end: async () => lift() }
}

/** Decides whether a cut holds bytes back or drops them. */
const cutOf = (draws: Draws): Condition => ({ passage: draws.pick(["hold", "swallow"] as const) })

const idsOf = ({ cluster }: Context): ReadonlyArray<string> => cluster.present.map(({ id }) => id)

const cutOneWay: Begin = async (context) => {
  const { cluster, draws } = context
  const ids = draws.shuffled(idsOf(context))
  const cut = cutOf(draws)
  const { leader } = draws.happens(0.5) ? await cluster.look() : { leader: undefined }
  const [first, second] = ids
  if (first === undefined || second === undefined) return undefined
  const one = leader?.id ?? first
  switch (draws.below(3)) {
    case 0:
      return imposing(context, `to ${one}, ${cut.passage}`, (_, to) => to === one ? cut : undefined)
    case 1:
      return imposing(context, `from ${one}, ${cut.passage}`, (from) => from === one ? cut : undefined)
    default: {
      const other = one === first ? second : first
      const what = `from ${one} to ${other}, ${cut.passage}`
      return imposing(context, what, (from, to) => from === one && to === other ? cut : undefined)
    }
  }
}

const partition: Begin = async (context) => {
  const ids = context.draws.shuffled(idsOf(context))
  if (ids.length < 2) return undefined
  const side = new Set(ids.slice(0, context.draws.between(1, ids.length - 1)))
  const cut = cutOf(context.draws)
  const others = ids.filter((id) => !side.has(id))
  const what = `${[...side].join(" ")} | ${others.join(" ")}, ${cut.passage}`
  return imposing(context, what, (from, to) => side.has(from) === side.has(to) ? undefined : cut)
}

const isolateLeader: Begin = async (context) => {
  const { leader } = await context.cluster.look()
  if (leader === undefined) return undefined
  const cut = cutOf(context.draws)
  return imposing(
    context,
    `${leader.id}, ${cut.passage}`,
    (from, to) => from === leader.id || to === leader.id ? cut : undefined
  )
}

/** Two halves that reach each other only through one server. */
const bridge: Begin = async (context) => {
  const [middle, ...rest] = context.draws.shuffled(idsOf(context))
  if (middle === undefined || rest.length < 2) return undefined
  const left = new Set(rest.slice(0, Math.floor(rest.length / 2)))
  const cut = cutOf(context.draws)
  const what = `${[...left].join(" ")} | ${middle} | ${rest.filter((id) => !left.has(id)).join(" ")}, ${cut.passage}`
  return imposing(
    context,
    what,
    (from, to) => from === middle || to === middle || left.has(from) === left.has(to) ? undefined : cut
  )
}

/**
 * Each server reaches only its two neighbours. In a cluster of five, each sees a different
 * majority.
 */
const ring: Begin = async (context) => {
  const ids = context.draws.shuffled(idsOf(context))
  if (ids.length < 4) return undefined
  const cut = cutOf(context.draws)
  const isNeighbour = (from: string, to: string): boolean => {
    const apart = Math.abs(ids.indexOf(from) - ids.indexOf(to))
    return apart === 1 || apart === ids.length - 1
  }
  const isIn = (id: string) => ids.includes(id)
  return imposing(
    context,
    `${ids.join(" ")}, ${cut.passage}`,
    (from, to) => !isIn(from) || !isIn(to) || isNeighbour(from, to) ? undefined : cut
  )
}

const delay: Begin = async (context) => {
  const { draws } = context
  const condition = { delayMs: draws.pick([5, 20, 60, 150, 400]), jitterMs: draws.pick([0, 20, 100, 300]) }
  const ids = idsOf(context)
  const slow = new Set(draws.happens(0.5) ? ids : draws.shuffled(ids).slice(0, 1))
  const what = `${[...slow].join(" ")}, ${condition.delayMs} ms and up to ${condition.jitterMs} ms`
  return imposing(context, what, (from, to) => slow.has(from) || slow.has(to) ? condition : undefined)
}

const reset: Begin = async (context) => {
  const { cluster, draws } = context
  const ids = idsOf(context)
  const one = draws.happens(0.5) ? undefined : draws.pick(ids)
  for (const [i, from] of ids.entries()) {
    for (const to of ids.slice(i + 1)) {
      if (one === undefined || one === from || one === to) cluster.network.reset(from, to)
    }
  }
  return { what: one ?? "all connections", end: nothing }
}

/** Connections that look open but carry nothing in one direction, or whose other end is gone. */
const halfOpen: Begin = async (context) => {
  const one = (await freeServer(context))?.id
  if (one === undefined) return undefined
  const [direction, condition] = context.draws.pick(
    [
      ["to", { passage: "swallow", keepsOpen: true }],
      ["from", { passage: "swallow", keepsOpen: true }],
      ["beyond", { keepsOpen: true }]
    ] as const
  )
  const isHit = (from: string, to: string) => direction === "from" ? from === one : to === one
  const begun = imposing(context, `${direction} ${one}`, (from, to) => isHit(from, to) ? condition : undefined)
  // The server restarts without closing its connections: its peers still see them open, while the
  // new process does not know them.
  if (direction === "beyond") {
    const server = context.cluster.server(one)
    if (!server.isTaken && server.isRunning) {
      server.isTaken = true
      await server.stop("SIGKILL")
      server.start()
      server.isTaken = false
    }
  }
  return begun
}

const refuseConnections: Begin = async (context) => {
  const one = (await freeServer(context))?.id
  if (one === undefined) return undefined
  const { network } = context.cluster
  const begun = imposing(context, one, (_, to) => to === one ? { refuses: true } : undefined)
  for (const other of idsOf(context)) if (other !== one) network.reset(one, other)
  return begun
}

/** Breaks the disk of one server. At the end, the server is started again if it has stopped. */
const disk = (
  faultsOf: (draws: Draws) => { readonly what: string; readonly faults: Parameters<typeof setFaults>[1] }
) =>
  onServer(async ({ draws }, server) => {
    const { faults, what } = faultsOf(draws)
    const control = server.settings.controlDir
    setFaults(control, faults)
    return {
      what: `${server.id}${what}`,
      end: async () => {
        setFaults(control, {})
        // A server that met the fault exits soon.
        await sleep(500)
        server.start()
      }
    }
  })

const slowDisk = disk((draws) => {
  const syncDelayMs = draws.pick([5, 20, 100, 400])
  return { what: `, ${syncDelayMs} ms`, faults: { syncDelayMs } }
})
const stalledDisk = disk(() => ({ what: "", faults: { stall: true } }))
const fullDisk = disk(() => ({ what: "", faults: { full: true } }))
const failingSync = disk(() => ({ what: "", faults: { failSync: true } }))
const shortWrites = disk(() => ({ what: "", faults: { shortWrites: true } }))

export const faults = {
  "kill": kill,
  "pause": pause,
  "power loss": powerLoss,
  "kill all": killAll,
  "power loss of all": powerLossOfAll,
  "rolling restart": rollingRestart,
  "cut one way": cutOneWay,
  "partition": partition,
  "isolate the leader": isolateLeader,
  "bridge": bridge,
  "ring": ring,
  "delay": delay,
  "reset": reset,
  "half-open": halfOpen,
  "refuse connections": refuseConnections,
  "slow disk": slowDisk,
  "stalled disk": stalledDisk,
  "full disk": fullDisk,
  "failing sync": failingSync,
  "short writes": shortWrites
} satisfies Partial<Record<Kind, Begin>>
