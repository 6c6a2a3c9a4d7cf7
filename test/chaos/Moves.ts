/**
 * The manual's procedures for new addresses. A server that moves gets another door, and often the
 * one that another server has left. The leader must record the address without a command.
 */
import { type Cluster, until } from "./Cluster.ts"
import { recoveryMsMax } from "./Ending.ts"
import type { Begin, Context } from "./Faults.ts"
import { changing, membersOf } from "./Members.ts"
import type { Kind } from "./Plan.ts"
import type { Server } from "./Server.ts"

const nothing = async (): Promise<void> => {}

/** Waits until the leader has committed the addresses of `moved`, and these servers know that. */
const untilRecorded = async ({ cluster, violate }: Context, moved: ReadonlyArray<Server>): Promise<void> => {
  const isRecorded = async (): Promise<boolean> => {
    const { leader, statuses } = await cluster.look()
    return leader !== undefined && [leader, ...moved].every((server) => {
      const status = statuses.find(({ id }) => id === server.id)
      return status !== undefined && status.commitIndex >= status.configurationIndex &&
        moved.every((one) => status.members.some(({ id, url }) => id === one.id && url === one.address))
    })
  }
  if (await until(isRecorded, recoveryMsMax, 200)) return
  violate(`Moves: the address of ${moved.map(({ id }) => id).join(", ")} was not recorded within ${recoveryMsMax} ms`)
}

/** Makes the proxies to a server refuse connections, as its old address would. */
const leaveOldAddress = ({ network, servers }: Cluster, server: Server): () => void => {
  const lift = network.impose((_, to) => to === server.id ? { refuses: true } : undefined)
  for (const other of servers) network.reset(server.id, other.id)
  return lift
}

/** Restarts one server with a new address in its own `--peer`. The others keep running. */
const moveOne: Begin = async (context) => {
  const { cluster, draws } = context
  const { leader, learners, voters } = await membersOf(context)
  const free = cluster.present.filter(({ id, isTaken }) => [...voters, ...learners].includes(id) && !isTaken)
  if (cluster.moving !== undefined || free.length === 0) return undefined
  const server = leader !== undefined && free.includes(leader) && draws.happens(0.4) ? leader : draws.pick(free)
  cluster.moving = server
  server.isTaken = true
  await changing(server, async () => {
    await server.stop(draws.pick(["SIGTERM", "SIGKILL"] as const))
    const lift = leaveOldAddress(cluster, server)
    const left = server.doorPort
    await cluster.moveDoors(new Map([[server, cluster.sparePort]]))
    cluster.sparePort = left
    server.args = cluster.argsWithView(server)
    server.start()
    // Other faults may hit it from here on.
    server.isTaken = false
    await untilRecorded(context, [server])
    lift()
  })
  cluster.moving = undefined
  await cluster.closeDoors()
  return { what: `${server.id} to ${server.address}`, end: nothing }
}

/** Stops all members, and starts each with the new addresses of all: those of their neighbours. */
const moveAll: Begin = async (context) => {
  const { cluster, draws } = context
  const { members } = await membersOf(context)
  const moved = draws.shuffled(cluster.present.filter(({ id }) => members.some((one) => one.id === id)))
  if (moved.length < 2 || cluster.present.some(({ needsDoors }) => needsDoors)) return undefined
  const restart = async (argsOf: (server: Server) => ReadonlyArray<string>, meanwhile: () => Promise<void>) => {
    await Promise.all(moved.map((server) => server.stop("SIGKILL")))
    await meanwhile()
    for (const server of moved) {
      server.args = argsOf(server)
      server.start()
    }
  }
  const ports = new Map(moved.map((server, i) => [server, moved.at(i - 1)?.doorPort ?? server.doorPort]))
  const addresses = () => new Map(moved.map(({ address, id }) => [id, address]))
  await restart((server) => cluster.argsWithList(server, addresses()), () => cluster.moveDoors(ports))
  await untilRecorded(context, moved)
  await restart((server) => cluster.argsWithView(server), () => cluster.closeDoors())
  return { what: moved.map(({ id }) => id).join(" "), end: nothing }
}

export const moves = { "move a server": moveOne, "move all servers": moveAll } satisfies Partial<Record<Kind, Begin>>
