/**
 * Finds out whether two URLs lead to the same port of the same machine, by resolving their hosts.
 */
import * as Effect from "effect/Effect"
import { isLoopbackAddress } from "../../http/LoopbackAddress.ts"

const isLocal = (address: string): boolean =>
  isLoopbackAddress(address) ||
  Object.values(process.getBuiltinModule("node:os").networkInterfaces()).flat().some((one) => one?.address === address)

const addressesOf = async ({ hostname }: URL): Promise<ReadonlyArray<string>> => {
  const found = await process.getBuiltinModule("node:dns").promises.lookup(hostname.replace(/^\[|]$/g, ""), {
    all: true
  })
  return found.map(({ address }) => address)
}

const compare = async (endpoint: URL, member: URL): Promise<boolean> => {
  if (endpoint.port !== member.port || endpoint.protocol !== member.protocol) return false
  const [given, own] = await Promise.all([addressesOf(endpoint), addressesOf(member)])
  // If the member has a network address of this machine, any local address counts as the same
  // server, because such a server usually listens on loopback too.
  const isOnThisMachine = own.some((address) => !isLoopbackAddress(address) && isLocal(address))
  return given.some((address) => own.includes(address) || (isOnThisMachine && isLocal(address)))
}

/** Returns true if both URLs lead to the same port. Returns false if a host can't be resolved. */
export const isAlias = (endpoint: string, member: string): Effect.Effect<boolean> =>
  Effect.orElseSucceed(Effect.tryPromise(() => compare(new URL(endpoint), new URL(member))), () => false)
