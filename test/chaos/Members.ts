/**
 * Faults that an operator causes: membership changes, leadership transfers and snapshots. A request
 * may be refused or stay unanswered, depending on the state of the cluster. The timeline shows its
 * result, and the final configuration decides which servers are members.
 */
import { askOnce, bodyOf, Caller, type Reply, type Request } from "./Ask.ts"
import { type Cluster, sleep, statusOf, until } from "./Cluster.ts"
import type { Begin, Begun, Context } from "./Faults.ts"
import type { Kind } from "./Plan.ts"
import type { Server } from "./Server.ts"

const votersMin = 3
const votersMax = 7
const joinMsMax = 20_000

/** Sends a request to the leader and follows redirects to it. */
export const ask = (
  { cluster, draws }: Context,
  path: string,
  method: Request["method"],
  body?: unknown
): Promise<Reply> => {
  const up = () => cluster.present.filter(({ isUp }) => isUp).map(({ url }) => url)
  const resolve = (location: string) => {
    const id = cluster.network.serverAt(location)
    return id === undefined ? undefined : cluster.server(id).url
  }
  const caller = new Caller(up, resolve, draws.below(16))
  return caller.ask({
    method,
    path,
    timeoutMs: 6000,
    ...(body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": "application/json" } })
  })
}

const said = (reply: Reply): string => reply._tag === "Answered" ? `${reply.status}` : `${reply._tag} ${reply.why}`

export const isDone = (reply: Reply): boolean => reply._tag === "Answered" && reply.status === 200

const nothing = async (): Promise<void> => {}

/**
 * Returns the voters and learners according to the leader; empty lists if there is no leader. They
 * lack the servers that are being changed, because the cluster may be about to lose those.
 */
export const membersOf = async ({ cluster }: Context) => {
  const { leader, statuses } = await cluster.look()
  const { commitIndex = 0, members = [] } = statuses.find(({ id }) => id === leader?.id) ?? {}
  const withRole = (role: string) =>
    members.filter((one) => one.role === role && !cluster.server(one.id).isChanging).map(({ id }) => id)
  return { leader, voters: withRole("voter"), learners: withRole("learner"), members, commitIndex }
}

/** Keeps other changes away from the server until `work` has ended. */
export const changing = async <A>(server: Server, work: () => Promise<A>): Promise<A> => {
  server.isChanging = true
  try {
    return await work()
  } finally {
    server.isChanging = false
  }
}

/**
 * Waits until the server knows that it is a member, then restarts it with the addresses of its
 * proxies.
 */
export const settleIn = async (cluster: Cluster, server: Server, limitMs: number): Promise<boolean> => {
  const isIn = async () => {
    const status = await statusOf(server)
    return status !== undefined && status.lastApplied > 0 && status.members.some(({ id }) => id === server.id)
  }
  if (!(await until(isIn, limitMs))) return false
  server.args = cluster.argsWithView(server)
  server.needsDoors = false
  await server.stop("SIGTERM")
  await cluster.closeDoors()
  server.start()
  return true
}

/** Starts the next unused server and lets it join. */
export const join = async (cluster: Cluster, ...more: ReadonlyArray<string>): Promise<Server | undefined> => {
  const server = cluster.servers.find(({ incarnation, isRetired }) => incarnation === 0 && !isRetired)
  if (server === undefined) return undefined
  server.isTaken = true
  server.args = [...cluster.argsToJoin(server), ...more]
  server.needsDoors = true
  server.start()
  // A joining server knows only the configured addresses of the others.
  await cluster.openDoors()
  if (await settleIn(cluster, server, joinMsMax)) server.isTaken = false
  return server
}

const joined = (server: Server): string => server.isTaken ? "has not joined yet" : "has joined"

const retire = async (server: Server): Promise<void> => {
  server.isRetired = true
  await server.stop("SIGTERM")
}

const add: Begin = async (context) => {
  const { voters } = await membersOf(context)
  if (voters.length >= votersMax) return undefined
  const server = await join(context.cluster)
  return server === undefined ? undefined : { what: `${server.id}: ${joined(server)}`, end: nothing }
}

const remove: Begin = async (context) => {
  const { cluster, draws } = context
  const { learners, voters } = await membersOf(context)
  const removable = voters.length > votersMin ? [...voters, ...learners] : learners
  if (removable.length === 0) return undefined
  const server = cluster.server(draws.pick(removable))
  return changing(server, async () => {
    const reply = await ask(context, `/v1/members/${server.id}`, "DELETE")
    if (isDone(reply)) {
      await sleep(draws.between(0, 2000))
      await retire(server)
    }
    return { what: `${server.id}: ${said(reply)}`, end: nothing }
  })
}

/** Replaces a voter by a new server in one joint-consensus change. */
const replaceVoter = async (context: Context, old: Server): Promise<Begun | undefined> => {
  const server = await join(context.cluster, "--learner")
  if (server === undefined) return undefined
  const changes = [{ change: "promote", id: server.id }, { change: "remove", id: old.id }]
  let reply: Reply | undefined
  for (let attempt = 0; attempt < 20; attempt++) {
    reply = await ask(context, "/v1/configuration", "POST", { changes })
    if (isDone(reply)) break
    await sleep(500)
  }
  if (reply !== undefined && isDone(reply)) await retire(old)
  return { what: `${old.id} by ${server.id}: ${reply === undefined ? "never asked" : said(reply)}`, end: nothing }
}

const replace: Begin = async (context) => {
  const { voters } = await membersOf(context)
  if (voters.length < votersMin) return undefined
  const old = context.cluster.server(context.draws.pick(voters))
  return changing(old, () => replaceVoter(context, old))
}

const demoteAndPromote: Begin = async (context) => {
  const { voters } = await membersOf(context)
  if (voters.length <= votersMin) return undefined
  const id = context.draws.pick(voters)
  const reply = await changing(context.cluster.server(id), () => ask(context, `/v1/members/${id}/demote`, "POST"))
  return {
    what: `${id}: ${said(reply)}`,
    end: async () => {
      if (!isDone(reply)) return
      for (let attempt = 0; attempt < 10; attempt++) {
        if (isDone(await ask(context, `/v1/members/${id}/promote`, "POST"))) return
        await sleep(500)
      }
    }
  }
}

const transfer: Begin = async (context) => {
  const { draws } = context
  const { leader, voters } = await membersOf(context)
  const others = voters.filter((id) => id !== leader?.id)
  if (others.length === 0) return undefined
  const to = draws.happens(0.3) ? undefined : draws.pick(others)
  const reply = await ask(context, "/v1/leadership", "POST", to === undefined ? {} : { to })
  return { what: `to ${to ?? "the best voter"}: ${said(reply)}`, end: nothing }
}

const snapshot: Begin = async ({ cluster, draws, violate }) => {
  const up = cluster.present.filter(({ isUp }) => isUp)
  const asked = draws.happens(0.5) ? up : draws.shuffled(up).slice(0, 1)
  const processes = asked.map((server) => server.process)
  const replies = await Promise.all(
    asked.map(({ url }) => askOnce(url, { method: "POST", path: "/v1/snapshot", timeoutMs: 5000 }))
  )
  for (const [i, reply] of replies.entries()) {
    const server = asked[i]
    if (reply._tag !== "Answered" || reply.status === 200) continue
    const isOfDisk = reply.status === 507 && processes[i]?.gotDiskError() === true
    if (isOfDisk && bodyOf(reply.text)._tag === "SnapshotFailed") continue
    violate(`Snapshots: ${server?.id} answered ${reply.status} ${reply.text.slice(0, 200)}`)
  }
  return {
    what: asked.map(({ id }, i) => `${id} ${said(replies[i] ?? { _tag: "Unknown", why: "" })}`).join(", "),
    end: nothing
  }
}

export const members = {
  "add a member": add,
  "remove a member": remove,
  "replace a member": replace,
  "demote and promote": demoteAndPromote,
  "transfer leadership": transfer,
  "snapshot": snapshot
} satisfies Partial<Record<Kind, Begin>>

/**
 * Completes membership changes after the faults have ended: joining servers get in, and servers
 * outside the configuration are stopped. Returns the members, or the problem if this does not
 * succeed in time.
 */
export const settle = async (
  cluster: Cluster,
  limitMs: number
): Promise<ReadonlyArray<Server> | { readonly problem: string }> => {
  let problem = "no leader"
  const endMs = performance.now() + limitMs
  while (performance.now() < endMs) {
    const { leader, statuses } = await cluster.look()
    const status = statuses.find(({ id }) => id === leader?.id)
    if (status === undefined) {
      await sleep(200)
      continue
    }
    const isMember = ({ id }: Server) => status.members.some((one) => one.id === id)
    const joining = cluster.present.filter(({ needsDoors }) => needsDoors)
    for (const server of joining) {
      if (!server.isRunning) server.start()
      if (await settleIn(cluster, server, 2000)) server.isTaken = false
    }
    const unsettled = joining.filter(({ needsDoors }) => needsDoors)
    const isChanging = status.members.some(({ role }) => role === "leaving" || role === "joining")
    problem = `${unsettled.map(({ id }) => `${id} has not joined`).join(", ")}${
      isChanging ? " a change is under way" : ""
    }`
    if (unsettled.length > 0 || isChanging) {
      await sleep(200)
      continue
    }
    for (const server of cluster.present.filter((one) => !isMember(one))) await retire(server)
    return cluster.present
  }
  return { problem }
}
