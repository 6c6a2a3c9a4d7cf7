/** Builds the refusals for a process that runs with another server's id, or at its address. */
import { addressCharactersMax, addressProblem } from "../../../domain/Address.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { copyAdvice } from "../../../services/text/CopiedServers.ts"
import type { Contact } from "../../../services/Transport.ts"
import { type Greeting, Refused } from "../connections/PeerRpc.ts"
import { type Addresses, isSame } from "./Addresses.ts"

/**
 * Returns the address that the caller reports, if it is valid and short enough to quote in an error
 * message.
 */
const reportedUrl = ({ url }: Greeting): string | undefined =>
  url === undefined || url.length > addressCharactersMax || addressProblem(url) !== undefined
    ? undefined
    : URL.parse(url)?.origin

export type Copy = Omit<NonNullable<Contact["copy"]>, "ageMs">

/**
 * Refuses a caller that has the same disk id as the process at `reachedAt`, which means that one
 * data directory is a copy of the other. The process at the member's address in the configuration
 * counts as the original. Even if the caller is the original, it is refused until the copy has
 * stopped, because switching between two running processes would let both vote.
 */
export const copiedDisk = (
  hello: Greeting,
  reachedAt: string,
  addresses: Addresses
): { readonly refusal: Refused; readonly copy: Copy } => {
  const { from } = hello
  const caller = reportedUrl(hello)
  const reported = addresses.reportedBy(from) ?? reachedAt
  const isConfigured = (url: string | undefined) =>
    url !== undefined && isSame(url, addresses.configuration.addresses.get(from))
  const isCopy = !isConfigured(caller) || isConfigured(reachedAt) || isConfigured(reported)
  const originalUrl = isCopy || caller === undefined ? reachedAt : caller
  const url = !isCopy ? reachedAt : isSame(caller, reported) || isSame(caller, reachedAt) ? undefined : caller
  const message = `two processes run as ${from} from copies of one data directory: the original at ${originalUrl}, ` +
    `and a copy ${url === undefined ? "elsewhere" : `at ${url}`}. One is refused, because two votes could lose ` +
    `acknowledged writes: ${copyAdvice(from)}`
  return { refusal: new Refused({ reason: "CallerDisk", message, isCopy }), copy: { originalUrl, url } }
}

/**
 * Refuses a caller whose id is in use by a process with a different disk, which answers at
 * `reachedAt`.
 */
export const takenId = (id: NodeId, reachedAt: string): Refused =>
  new Refused({
    reason: "CallerDisk",
    message: `another server runs as ${id} already, at ${reachedAt}. Leave that one as it is. Give the second one an ` +
      "id of its own and an empty data directory; if the list of peers has no entry for it, start it with --join"
  })

/**
 * Returns the message for a call from `from` to `to` that was answered by a process whose id is
 * also `from`.
 */
export const ownIdAt = ({ from, to }: Greeting, isSameProcess: boolean): string =>
  isSameProcess
    ? `${from} has called itself at the address of ${to}. If this server is meant to be ${to}, it has the id of another ` +
      `server: give it an id of its own, ${to}, and an empty data directory. Otherwise correct the address of ${to}`
    : `two servers have the id ${from}, and one of them listens at the address of ${to}: give that one an id of its ` +
      `own, ${to}, and an empty data directory`
