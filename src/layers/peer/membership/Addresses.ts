/**
 * The addresses of the other servers. A server may have several:
 *
 * 1. the one that this process was started with (`urls`), which may be a route that only this
 *    process uses;
 * 2. the one in the configuration in force;
 * 3. the one that the server itself reported when it called;
 * 4. the one at which it was last reached.
 *
 * All of them are tried, because a connection verifies which server answers. The address that was
 * learned or worked last comes first. So a server that has moved is called at its new address,
 * whatever this process was started with.
 *
 * This server answers every caller of its cluster (rule V4 in `docs/PROOF.md`), at the address that
 * the caller reported. That includes *strangers*: servers that are neither in the configuration nor
 * in `urls`. A stranger may be a candidate that was added by a log entry that has not arrived here
 * yet, the leader that is adding this very server, or a removed server that has yet to learn of its
 * removal. Only the latest few strangers are remembered, and each only while it can be reached.
 */
import * as Address from "../../../domain/Address.ts"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import * as WebSocketRoute from "../../http/WebSocketRoute.ts"
import * as PeerRpc from "../connections/PeerRpc.ts"
import { strangersMax } from "../PeerLimits.ts"

/** Addresses of one server that were learned from calls. */
interface Learned {
  /** The address that the server reports. */
  readonly reported?: string | undefined
  readonly reached?: string | undefined
  /** The address that was learned or has worked most recently. It is tried first. */
  readonly latest?: string | undefined
}

const normalized = (url: string): string => {
  const address = WebSocketRoute.address(url, PeerRpc.path)
  return "problem" in address ? url : address.url
}

/** Returns true if two addresses differ at most in spelling. */
export const isSame = (one: string | undefined, other: string | undefined): boolean =>
  one === other || (one !== undefined && other !== undefined && normalized(one) === normalized(other))

const isLoopback = (url: string): boolean => /^(?:localhost|127\..*|\[::1\])$/i.test(URL.parse(url)?.hostname ?? "")

export class Addresses {
  readonly #id: NodeId
  readonly #urls: ReadonlyMap<NodeId, string>
  /** The learned addresses of each server, oldest entry first. */
  readonly #learned = new Map<NodeId, Learned>()
  configuration = Configuration.unknown

  constructor(id: NodeId, urls: ReadonlyMap<NodeId, string>) {
    this.#id = id
    this.#urls = urls
  }

  /** Returns every known address of `id`, in the order in which to try them. */
  all(id: NodeId): ReadonlyArray<string> {
    const { latest, reached, reported } = this.#learned.get(id) ?? {}
    const known = [latest, this.#urls.get(id), this.configuration.addresses.get(id), reported, reached]
    return known.flatMap((url, i) =>
      url === undefined || known.slice(0, i).some((one) => isSame(one, url)) ? [] : [url]
    )
  }

  /** Returns the address of `id` that is most likely right. */
  of(id: NodeId): string | undefined {
    return id === this.#id ? this.own() : this.all(id)[0]
  }

  /** Returns the address of this server. */
  own(): string | undefined {
    return this.#urls.get(this.#id) ?? this.configuration.addresses.get(this.#id)
  }

  /** Returns the address that `id` reports. */
  reportedBy(id: NodeId): string | undefined {
    return this.#learned.get(id)?.reported
  }

  /** Returns true if this process was started with that address of `id`. */
  isGiven(id: NodeId, url: string): boolean {
    return isSame(this.#urls.get(id), url)
  }

  isMember(id: NodeId): boolean {
    return Configuration.isMember(this.configuration, id)
  }

  /** Returns true if `id` is neither a member nor a server that this process was started with. */
  isStranger(id: NodeId): boolean {
    return !this.#urls.has(id) && !this.isMember(id)
  }

  /** Returns the members with their addresses in the configuration, as `ID=URL`. */
  listed(): ReadonlyArray<string> {
    return Array.from(this.configuration.addresses, ([id, url]) => `${id}=${url}`).toSorted()
  }

  /** Returns every other member. */
  peers(): ReadonlyArray<NodeId> {
    return Configuration.members(this.configuration).filter((id) => id !== this.#id)
  }

  /**
   * Adopts a new configuration. If it gives a member a new address, that address is tried first.
   * The exception is a member whose address in `urls` differs from the one in the previous
   * configuration: this process may need that special route to reach the member. Keeps the address
   * of a removed server, so that the server can still be told of its removal.
   */
  reconfigure(next: Configuration.Configuration): void {
    const before = this.configuration
    const known = new Map(Configuration.members(before).map((id) => [id, this.all(id)]))
    this.configuration = next
    for (const [id, urls] of known) {
      const url = next.addresses.get(id)
      const given = this.#urls.get(id)
      const hasOwnView = given !== undefined && !isSame(given, before.addresses.get(id))
      if (!this.isMember(id)) this.#learn(id, { reached: urls[0] })
      else if (url !== undefined && !hasOwnView && !urls.some((one) => isSame(one, url))) {
        this.#learn(id, { latest: url })
      }
    }
  }

  /**
   * Records the address that `id` reports. It is tried first if the server has moved there. An
   * invalid address is ignored.
   */
  report(id: NodeId, url: string | undefined): void {
    const isUsable = url !== undefined && url.length <= Address.addressCharactersMax
      && !("problem" in WebSocketRoute.address(url, PeerRpc.path)) && Address.addressProblem(url) === undefined
    if (!isUsable) return this.#learn(id, { reported: undefined, latest: this.#learned.get(id)?.reached })
    this.#learn(id, this.#isMove(id, url) ? { reported: url, latest: url } : { reported: url })
  }

  /**
   * Returns true if the reported `url` means that the server has moved. This process may have been
   * started with an address for `id` that differs from the configuration's, because it needs
   * another route to that server. In that case, the first address that `id` reports doesn't count
   * as a move.
   */
  #isMove(id: NodeId, url: string): boolean {
    const given = this.#urls.get(id)
    const configured = this.configuration.addresses.get(id)
    const before = this.reportedBy(id)
    if (isSame(url, before) || isSame(url, configured)) return false
    return before !== undefined || given === undefined || isSame(given, configured)
  }

  /** Records that `id` answers at `url`. */
  reached(id: NodeId, url: string): void {
    this.#learn(id, { reached: url, latest: url })
  }

  /**
   * Returns true if `url` should replace the address of `id` in the configuration. `url` must be
   * the address that `id` reports and, for a peer, one at which this server has reached it. A
   * loopback address never replaces an address that other machines can use.
   */
  hasMoved(id: NodeId, url: string): boolean {
    const configured = this.configuration.addresses.get(id)
    if (configured === undefined || isSame(url, configured) || Address.addressProblem(url) !== undefined) {
      return false
    }
    return !isLoopback(url) || isLoopback(configured)
  }

  /**
   * Records that `id` was not reached at any of its addresses. Returns true if this server should
   * keep trying. There is no need to keep calling a non-member, because it calls this server when
   * it is back. A stranger's address is forgotten, and learned again from its next call or message.
   */
  unreachable(id: NodeId): boolean {
    if (this.isStranger(id)) this.#learned.delete(id)
    return this.isMember(id) || (Configuration.isUnknown(this.configuration) && this.#urls.has(id))
  }

  #learn(id: NodeId, learned: Learned): void {
    const next = { ...this.#learned.get(id), ...learned }
    this.#learned.delete(id)
    this.#learned.set(id, next)
    const strangers = [...this.#learned.keys()].filter((one) => this.isStranger(one))
    for (const oldest of strangers.slice(0, -strangersMax)) this.#learned.delete(oldest)
  }
}
