/**
 * The cluster under test: processes of one build. Each process reaches each other process through a
 * proxy of its own.
 *
 * Cluster ids are computed from the list of peers at the first start, so all servers start with the
 * same addresses. Then each is restarted with the addresses of its proxies. A server that joins
 * does the same: it is added at its real address and is restarted with its proxies once it is a
 * member.
 *
 * Servers try every address that they know of each other. So the addresses in the configuration
 * must lead nowhere once the proxies are in use. A server therefore listens on another host, for
 * clients and proxies. Its configured address is a forwarding port, a door, that is open only while
 * some server does not know the proxies. A server moves by getting another door.
 */
import * as Effect from "effect/Effect"
import { mkdirSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { freePorts } from "../processes/LocalCluster.ts"
import { Link } from "./Link.ts"
import { Network } from "./Network.ts"
import { type Ended, host, type Line, type Process, Server } from "./Server.ts"

export interface Member {
  readonly id: string
  readonly url: string | null
  readonly role: "voter" | "joining" | "learner" | "leaving"
}

export interface Status {
  readonly id: string
  readonly role: string
  readonly term: number
  readonly leader: { readonly id: string } | null
  readonly commitIndex: number
  readonly lastApplied: number
  readonly lastLogIndex: number
  readonly snapshotIndex: number
  readonly configurationIndex: number
  readonly members: ReadonlyArray<Member>
  readonly peers?: ReadonlyArray<{ readonly id: string; readonly contactAgeMs: number | null }>
}

export interface Options {
  readonly root: string
  readonly main: string
  /** Number of servers at the start, and the most that may ever exist. */
  readonly size: number
  readonly sizeMax: number
  readonly nodeOptions: ReadonlyArray<string>
  /** Returns further arguments of `serve` for the server with this number, counted from 0. */
  readonly argsOf: (i: number, timeoutsTimes: number) => ReadonlyArray<string>
  readonly onLine: (source: Process, line: Line, text: string) => void
  readonly onEnd: (server: Server, ended: Ended) => void
}

/** Waits, or returns early when `cut` is aborted. */
export const sleep = (ms: number, cut?: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    if (cut?.aborted === true) return resolve()
    const end = (): void => {
      clearTimeout(timer)
      cut?.removeEventListener("abort", end)
      resolve()
    }
    const timer = setTimeout(end, Math.max(0, ms))
    cut?.addEventListener("abort", end)
  })

/** Waits until `isSo` is true or `limitMs` has passed; returns whether it became true. */
export const until = async (
  isSo: () => boolean | Promise<boolean>,
  limitMs: number,
  everyMs = 50
): Promise<boolean> => {
  const endMs = performance.now() + limitMs
  for (;;) {
    if (await isSo()) return true
    if (performance.now() > endMs) return false
    await sleep(everyMs)
  }
}

/** Returns the server's status, or `undefined` if it does not answer within `limitMs`. */
export const statusOf = async (server: Server, limitMs = 1000): Promise<Status | undefined> => {
  try {
    const response = await fetch(`${server.url}/v1/status`, { signal: AbortSignal.timeout(limitMs) })
    const status: Status = JSON.parse(await response.text())
    return response.status === 200 ? status : undefined
  } catch {
    return undefined
  }
}

/**
 * A server gives itself this long to stop and then exits with 1 (`cli/Signals.ts`). On a busy
 * machine or a stalled disk it may need that.
 */
const stopMsMax = 10_000

/**
 * Stops a server with SIGTERM, as an operator does. Returns a finding if it did not exit cleanly.
 */
export const stopGracefully = async (server: Server): Promise<string | undefined> => {
  const { isReady, process: stopped } = server
  const startMs = performance.now()
  const code = await server.stop("SIGTERM")
  const tookMs = performance.now() - startMs
  // A server that is still starting does not handle signals yet.
  if (code === null && !isReady) return undefined
  if (code === 0 || code === undefined) return undefined
  if (code === 1 && (tookMs >= stopMsMax || stopped?.gotDiskError() === true)) return undefined
  return `Processes: ${server.id} ended with ${code}, ${Math.round(tookMs)} ms after SIGTERM`
}

/** The longest usual start on an idle machine with two cores. */
const startMsUsual = 2000
const timesMax = 6

/**
 * Returns the factor for election timeouts. Servers that start slowly get little processor time;
 * with short timeouts they would only hold elections, and nothing else would be tested. `startMs`:
 * the start time of one server.
 */
export const timesFor = (startMs: number): number => Math.min(timesMax, Math.max(1, Math.round(startMs / startMsUsual)))

export class Cluster {
  readonly options: Options
  readonly network: Network
  /** All servers that may ever exist; those not started yet have incarnation 0. */
  readonly servers: ReadonlyArray<Server>
  /** The addresses with which the cluster began, by id. */
  readonly firstAddresses: ReadonlyMap<string, string>
  /** A port for a door that no server has. A server that moves leaves its own here. */
  sparePort: number
  /** The server that the others reach only through its door, while it moves. */
  moving: Server | undefined
  readonly #doors = new Map<string, Link>()

  /** The factor by which election timeouts are longer than planned. */
  timeoutsTimes = 1

  private constructor(options: Options, network: Network, servers: ReadonlyArray<Server>, sparePort: number) {
    this.options = options
    this.network = network
    this.servers = servers
    this.firstAddresses = new Map(servers.slice(0, options.size).map(({ address, id }) => [id, address]))
    this.sparePort = sparePort
  }

  static async make(options: Options): Promise<Cluster> {
    const first = await Effect.runPromise(freePorts(options.sizeMax + 1))
    const servers = Array.from({ length: options.sizeMax }, (_, i) => {
      const id = `n${i + 1}`
      const controlDir = join(options.root, "control", id)
      mkdirSync(controlDir, { recursive: true })
      mkdirSync(join(options.root, "logs"), { recursive: true })
      return new Server(
        {
          id,
          port: first + i,
          dataDir: join(options.root, "data", id),
          controlDir,
          logFile: join(options.root, "logs", `${id}.log`),
          main: options.main,
          nodeOptions: options.nodeOptions,
          // The compile cache halves the start time.
          env: { FAULTY_DISK: controlDir, NODE_COMPILE_CACHE: join(tmpdir(), "titan-chaos-compiled") }
        },
        { line: options.onLine, end: options.onEnd }
      )
    })
    const network = await Network.open(servers.map(({ id, settings: { port } }) => ({ id, port, host })))
    return new Cluster(options, network, servers, first + options.sizeMax)
  }

  server(id: string): Server {
    const server = this.servers.find((one) => one.id === id)
    if (server === undefined) throw new Error(`there is no server ${id}`)
    return server
  }

  /** The servers that have been started and have not left. */
  get present(): ReadonlyArray<Server> {
    return this.servers.filter(({ incarnation, isRetired }) => incarnation > 0 && !isRetired)
  }

  /**
   * Creates the cluster. Returns once it has a leader and every server reaches the others through
   * proxies.
   */
  async bootstrap(limitMs: number): Promise<void> {
    const founders = this.servers.slice(0, this.options.size)
    await this.openDoors(founders)
    for (const server of founders) {
      server.args = this.argsWithList(server, this.firstAddresses)
      server.start()
    }
    const startMs = performance.now()
    const isReady = () => founders.every((server) => server.isReady)
    if (!(await until(isReady, limitMs))) throw new Error(`the servers did not start within ${limitMs} ms`)
    this.timeoutsTimes = timesFor((performance.now() - startMs) / founders.length)
    await this.#settled(founders, limitMs)
    await Promise.all(founders.map((server) => server.stop("SIGKILL")))
    await this.closeDoors()
    for (const server of founders) {
      server.args = this.argsWithView(server)
      server.start()
    }
    await this.#settled(founders, limitMs)
  }

  #argsOf(server: Server): ReadonlyArray<string> {
    const { id, settings: { dataDir, port } } = server
    const more = this.options.argsOf(this.servers.indexOf(server), this.timeoutsTimes)
    return ["--id", id, "--listen", `${host}:${port}`, "--data-dir", dataDir, ...more]
  }

  /**
   * Returns the command line of a server that has data and reaches the others through its proxies.
   */
  argsWithView(server: Server): ReadonlyArray<string> {
    const peers = this.servers.flatMap((other) => [
      "--peer",
      `${other.id}=${other === server ? other.address : this.network.urlOf(server.id, other.id)}`
    ])
    return [...this.#argsOf(server), ...peers]
  }

  /** Returns the command line of a server with a fixed list of addresses, by id. */
  argsWithList(server: Server, addresses: ReadonlyMap<string, string>): ReadonlyArray<string> {
    return [...this.#argsOf(server), ...[...addresses].flatMap(([id, address]) => ["--peer", `${id}=${address}`])]
  }

  /** Returns the command line of a new server that asks to be added. */
  argsToJoin(server: Server): ReadonlyArray<string> {
    const others = this.present.filter((other) => other !== server)
    const own = ["--peer", `${server.id}=${server.address}`]
    return [...this.#argsOf(server), ...own, ...others.flatMap(({ url }) => ["--join", url])]
  }

  /** Opens the forwarding port at each server's configured address. */
  async openDoors(servers: ReadonlyArray<Server> = this.present): Promise<void> {
    for (const { doorPort, id, settings: { port } } of servers) {
      if (this.#doors.has(id)) continue
      const door = new Link(port, host)
      this.#doors.set(id, door)
      await door.open(doorPort)
    }
  }

  /** Closes the forwarding ports, unless a server still needs them. */
  async closeDoors(): Promise<void> {
    if (this.present.some(({ needsDoors }) => needsDoors)) return
    await this.#close(this.servers.filter((server) => server !== this.moving))
  }

  async #close(servers: ReadonlyArray<Server>): Promise<void> {
    const doors = servers.flatMap(({ id }) => this.#doors.get(id) ?? [])
    for (const { id } of servers) this.#doors.delete(id)
    await Promise.all(doors.map((door) => door.close()))
  }

  /** Closes the doors of these servers, and opens them at other ports. */
  async moveDoors(ports: ReadonlyMap<Server, number>): Promise<void> {
    for (const [server, port] of ports) {
      server.doorPort = port
      this.network.assign(port, server.id)
    }
    await this.#close([...ports.keys()])
    await this.openDoors([...ports.keys()])
  }

  /** Waits until all of `servers` follow one leader and have committed entries. */
  async #settled(servers: ReadonlyArray<Server>, limitMs: number): Promise<void> {
    const isSettled = async (): Promise<boolean> => {
      const all = await Promise.all(servers.map((server) => statusOf(server)))
      const [first] = all
      return all.every((one) => one?.leader?.id !== undefined && one.leader.id === first?.leader?.id)
        && all.every((one) => (one?.commitIndex ?? 0) > 0)
    }
    if (!(await until(isSettled, limitMs))) throw new Error(`the cluster was not up within ${limitMs} ms`)
  }

  /** Returns the statuses of the running servers, and the leader with the highest term. */
  async look(): Promise<{ readonly statuses: ReadonlyArray<Status>; readonly leader: Server | undefined }> {
    const asked = await Promise.all(this.present.filter(({ isUp }) => isUp).map((server) => statusOf(server)))
    const statuses = asked.filter((one) => one !== undefined)
    const leading = statuses.filter(({ role }) => role === "Leader").toSorted((a, b) => b.term - a.term)[0]
    return { statuses, leader: leading === undefined ? undefined : this.server(leading.id) }
  }

  async close(): Promise<void> {
    for (const server of this.servers) server.killNow()
    await this.network.close()
    for (const door of this.#doors.values()) await door.close()
    await Promise.all(this.servers.map((server) => server.closeLog()))
  }
}
