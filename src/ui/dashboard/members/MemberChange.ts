/** The changes that this page can make to the cluster. */
import { decidingStatus } from "../../../server/health/ClusterHealth.ts"
import type { Member, ServerStatus } from "../../../services/status/ServerStatus.ts"
import { json } from "../state/Requests.ts"

export type MemberChange =
  | { readonly kind: "add"; readonly id: string; readonly url: string; readonly becomes: "voter" | "learner" }
  | { readonly kind: "promote" | "demote" | "remove" | "lead"; readonly id: string }

/** The voters before or after a change, as the server counts them. */
export interface Voters {
  readonly voters: ReadonlyArray<string>
  readonly learners: ReadonlyArray<string>
  readonly quorum: number
  readonly mayFail: number
}

export interface Preview {
  readonly before: Voters
  readonly after: Voters
}

type Request = readonly [path: string, method: "POST" | "DELETE", body?: unknown]

const requestOf = (change: MemberChange): Request => {
  const member = `v1/members/${change.id}`
  switch (change.kind) {
    case "add":
      return ["v1/members", "POST", { id: change.id, url: change.url, becomes: change.becomes }]
    case "remove":
      return [member, "DELETE"]
    case "lead":
      return ["v1/leadership", "POST", { to: change.id }]
    case "promote":
    case "demote":
      return [`${member}/${change.kind}`, "POST"]
  }
}

/**
 * Asks the leader for the voters before and after a change, without making the change. Returns
 * `undefined` for a transfer of the leadership, which changes no voters.
 */
export const preview = async (change: MemberChange): Promise<Preview | undefined> => {
  if (change.kind === "lead") return undefined
  const [path, method, body] = requestOf(change)
  return json(`${path}?dry-run=true`, method, body)
}

export const make = async (change: MemberChange): Promise<void> => {
  await json(...requestOf(change))
}

/** Returns the changes that make sense for a member. */
export const possibleChanges = (
  { id, role }: Member,
  leader: string | null
): ReadonlyArray<Exclude<MemberChange["kind"], "add">> => {
  if (role === "leaving") return []
  if (role === "voter") return id === leader ? ["demote", "remove"] : ["lead", "demote", "remove"]
  return role === "learner" ? ["promote", "remove"] : ["remove"]
}

/**
 * Returns the members as the leader reports them. Without a status from the leader, uses the server
 * that has the latest configuration.
 */
export const currentMembers = (statuses: ReadonlyArray<ServerStatus>, leader: string | null): ReadonlyArray<Member> =>
  decidingStatus(statuses, statuses.find(({ id }) => id === leader))?.members ?? []

/**
 * Returns true if the members already show the change. That tells whether a request took effect
 * although its answer was lost.
 */
export const isInForce = (
  { id, kind }: MemberChange,
  { leader, members }: {
    readonly leader: string | null
    readonly members: ReadonlyArray<Member>
  }
): boolean => {
  const role = members.find((member) => member.id === id)?.role
  switch (kind) {
    case "add":
      return role !== undefined
    case "remove":
      return role === undefined && members.length > 0
    case "lead":
      return leader === id
    case "promote":
      return role === "voter"
    case "demote":
      return role === "learner"
  }
}
