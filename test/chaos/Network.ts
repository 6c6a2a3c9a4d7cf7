/**
 * The network between the servers: one proxy for each ordered pair of servers, and the conditions
 * imposed on them. Several conditions may apply at a time.
 */
import { isDeepStrictEqual } from "node:util"
import { calm, type Delay, Link, type LinkConditions, type Passage } from "./Link.ts"

/** The effect of a fault on messages from `from` to `to`. */
export interface Condition {
  readonly passage?: Passage
  readonly delayMs?: number
  readonly jitterMs?: number
  readonly refuses?: boolean
  readonly keepsOpen?: boolean
  /** Affects only the connections that `from` opens, not its answers on those that `to` opens. */
  readonly isOwnOnly?: true
}

/** Returns `undefined` if the fault does not affect the pair. */
export type Conditions = (from: string, to: string) => Condition | undefined

const severity: Readonly<Record<Passage, number>> = { pass: 0, hold: 1, swallow: 2 }

const worse = (a: Passage, b: Passage = "pass"): Passage => severity[a] >= severity[b] ? a : b

const longer = (delay: Delay, { delayMs = 0, jitterMs = 0 }: Condition = {}): Delay => ({
  ms: Math.max(delay.ms, delayMs),
  jitterMs: Math.max(delay.jitterMs, jitterMs)
})

/**
 * Combines the weather of a link with two conditions. `there` applies to the bytes of the calling
 * server, `back` to those of the called server.
 */
const worsened = (
  weather: LinkConditions,
  there: Condition | undefined,
  back: Condition | undefined
): LinkConditions => {
  // On these connections the called server only sends answers and acknowledgements.
  const answers = back?.isOwnOnly === true ? undefined : back
  return {
    forward: worse(weather.forward, there?.passage),
    backward: worse(weather.backward, answers?.passage),
    forwardDelay: longer(weather.forwardDelay, there),
    backwardDelay: longer(weather.backwardDelay, answers),
    refuses: weather.refuses || there?.refuses === true,
    keepsOpen: weather.keepsOpen || there?.keepsOpen === true || answers?.keepsOpen === true
  }
}

const pairOf = (from: string, to: string): string => `${from}>${to}`

export class Network {
  readonly #links = new Map<string, { readonly from: string; readonly to: string; readonly link: Link }>()
  readonly #urls = new Map<string, string>()
  /** Server ids by port, both of proxies and of servers. */
  readonly #servers = new Map<string, string>()
  readonly #imposed = new Set<Conditions>()

  /** Opens the proxies of all pairs. */
  static async open(
    servers: ReadonlyArray<{ readonly id: string; readonly port: number; readonly host?: string }>
  ): Promise<Network> {
    const network = new Network()
    for (const { id, port } of servers) network.#servers.set(String(port), id)
    await Promise.all(servers.flatMap((from) =>
      servers.filter((to) => to !== from).map(async (to) => {
        const link = new Link(to.port, to.host)
        const port = await link.open()
        network.#links.set(pairOf(from.id, to.id), { from: from.id, to: to.id, link })
        network.#urls.set(pairOf(from.id, to.id), `http://127.0.0.1:${port}`)
        network.#servers.set(String(port), to.id)
      })
    ))
    return network
  }

  /** Returns the URL at which `from` reaches `to`. */
  urlOf(from: string, to: string): string {
    const url = this.#urls.get(pairOf(from, to))
    if (url === undefined) throw new Error(`there is no way from ${from} to ${to}`)
    return url
  }

  /** Returns the server that is reached at a URL. */
  serverAt(url: string): string | undefined {
    return this.#servers.get(URL.parse(url)?.port ?? "")
  }

  /** Notes that the address with this port now belongs to the server `id`. */
  assign(port: number, id: string): void {
    this.#servers.set(String(port), id)
  }

  /** Adds conditions to those in force; returns a function that removes them. */
  impose(conditions: Conditions): () => void {
    this.#imposed.add(conditions)
    this.#apply()
    return () => {
      this.#imposed.delete(conditions)
      this.#apply()
    }
  }

  /** Resets all open connections between two servers. */
  reset(one: string, other: string): void {
    for (const pair of [pairOf(one, other), pairOf(other, one)]) this.#links.get(pair)?.link.reset()
  }

  async close(): Promise<void> {
    await Promise.all(Array.from(this.#links.values(), ({ link }) => link.close()))
  }

  #apply(): void {
    for (const { from, link, to } of this.#links.values()) {
      let weather: LinkConditions = calm
      for (const conditions of this.#imposed) {
        weather = worsened(weather, conditions(from, to), conditions(to, from))
      }
      if (!isDeepStrictEqual(weather, link.weather)) link.weather = weather
    }
  }
}
