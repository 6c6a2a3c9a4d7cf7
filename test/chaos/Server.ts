/**
 * One server of the cluster as an operating-system process. The harness starts, stops and watches
 * it. Its output goes to a file, and each line is also passed to `onLine`. `onEnd` reports each
 * exit, with its last lines of output.
 */
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import { createWriteStream, existsSync, rmSync, type WriteStream } from "node:fs"
import { errorMark } from "../processes/powerLoss.ts"

export interface Settings {
  readonly id: string
  readonly port: number
  readonly dataDir: string
  readonly controlDir: string
  readonly logFile: string
  /** `dist/main.js` of the build under test. */
  readonly main: string
  readonly nodeOptions: ReadonlyArray<string>
  readonly env: Readonly<Record<string, string>>
}

/** A line of the server's JSON log. */
export interface Line {
  readonly level: string
  readonly message: unknown
  readonly annotations: Readonly<Record<string, unknown>>
}

/** One start of a server. Its output and its exit may arrive after the next start. */
export interface Process {
  readonly id: string
  /** Returns true if the faulty disk has given this very process an error. */
  readonly gotDiskError: () => boolean
  /** After the loss of a disk: an index that was committed before the server was removed. */
  readonly removedAfter?: number | undefined
}

export interface Ended extends Process {
  readonly incarnation: number
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  /** True if the harness stopped the process. */
  readonly isWanted: boolean
  /** True if the process has started on a new disk under a used id, which the others may refuse. */
  readonly mayBeRefused?: boolean
  /** The last lines of output. */
  readonly said: ReadonlyArray<string>
}

const keptLines = 12

/** The address on which servers listen, for clients and proxies. */
export const host = "127.0.0.2"

export class Server {
  readonly settings: Settings
  /** The URL for clients. */
  readonly url: string
  /** The port of the address in the cluster's configuration. */
  doorPort: number
  /** The data directories that this id has lost, oldest first. */
  readonly lostDisks: Array<string> = []
  /** After the loss of a disk: an index that was committed before the server was removed. */
  removedAfter: number | undefined
  /** The arguments of `serve` for the next start. */
  args: ReadonlyArray<string> = []
  /** True if a fault has reserved this process. */
  isTaken = false
  /** True while an operator changes the server's role, disk or address. */
  isChanging = false
  /** True while the server's arguments lack its proxies, so that it needs the others' doors. */
  needsDoors = false
  /** True if the server has left the cluster for good. */
  isRetired = false
  /**
   * True if the server has read its log and accepts requests. On a busy machine a start takes a
   * while.
   */
  isReady = false
  /** Number of times that the server became leader. */
  leaderships = 0
  /** Number of snapshots that the server has received. */
  snapshotsReceived = 0
  /** Number of starts. */
  incarnation = 0
  isPaused = false
  /** The latest start. */
  process: Process | undefined
  readonly #connected = new Set<string>()
  #child: ChildProcess | undefined
  /** True if the harness has stopped the current process. */
  #asked = { toEnd: false }
  readonly #log: WriteStream
  /** Resolves when all processes so far have ended, and the log has their output. */
  #drained: Promise<unknown> = Promise.resolve()
  #isClosed = false
  readonly #onLine: (source: Process, line: Line, text: string) => void
  readonly #onEnd: (server: Server, ended: Ended) => void

  constructor(
    settings: Settings,
    on: {
      readonly line: (source: Process, line: Line, text: string) => void
      readonly end: (server: Server, ended: Ended) => void
    }
  ) {
    this.settings = settings
    this.url = `http://${host}:${settings.port}`
    this.doorPort = settings.port
    this.#log = createWriteStream(settings.logFile, { flags: "a" })
    this.#onLine = on.line
    this.#onEnd = on.end
  }

  get id(): string {
    return this.settings.id
  }

  /** The URL in the cluster's configuration. */
  get address(): string {
    return `http://127.0.0.1:${this.doorPort}`
  }

  /** True if the server's log shows an open connection to this peer. */
  isConnectedTo(id: string): boolean {
    return this.isRunning && this.#connected.has(id)
  }

  get isRunning(): boolean {
    return this.#child !== undefined && this.#child.exitCode === null && this.#child.signalCode === null
  }

  /** True if the process runs and is not paused. */
  get isUp(): boolean {
    return this.isRunning && !this.isPaused
  }

  start(): void {
    if (this.isRunning || this.#isClosed) return
    const { controlDir, env, main, nodeOptions } = this.settings
    const incarnation = ++this.incarnation
    const asked = { toEnd: false }
    this.#asked = asked
    this.isPaused = false
    this.isReady = false
    this.#connected.clear()
    this.#log.write(`--- start ${incarnation} at ${new Date().toISOString()}: serve ${this.args.join(" ")}\n`)
    const child = spawn(process.execPath, [...nodeOptions, main, "serve", ...this.args, "--log-format", "json"], {
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...process.env, ...env }
    })
    this.#child = child
    const mark = errorMark(controlDir, child.pid ?? 0)
    let gotDiskError = (): boolean => existsSync(mark)
    const source: Process = { id: this.id, gotDiskError: () => gotDiskError(), removedAfter: this.removedAfter }
    const mayBeRefused = this.needsDoors && this.lostDisks.length > 0
    this.process = source
    const last: Array<string> = []
    for (const stream of [child.stdout, child.stderr]) {
      let rest = ""
      stream?.setEncoding("utf8").on("data", (chunk: string) => {
        const lines = (rest + chunk).split("\n")
        rest = lines.pop() ?? ""
        for (const line of lines) this.#read(source, line, last)
      }).on("end", () => {
        if (rest !== "") this.#read(source, rest, last)
      })
    }
    // "close" comes after all output has been read.
    this.#drained = Promise.all([this.#drained, new Promise((resolve) => child.once("close", resolve))])
    child.once("close", (code, signal) => {
      this.#log.write(`--- ended: code ${code}, signal ${signal}\n`)
      // A later process may get the same id.
      const isMarked = existsSync(mark)
      gotDiskError = () => isMarked
      rmSync(mark, { force: true })
      this.#onEnd(this, { ...source, incarnation, code, signal, isWanted: asked.toEnd, mayBeRefused, said: last })
    })
  }

  #read(source: Process, text: string, last: Array<string>): void {
    this.#log.write(`${text}\n`)
    last.push(text)
    if (last.length > keptLines) last.shift()
    const line = lineOf(text)
    const { peer } = line.annotations
    if (line.message === "listening") this.isReady = true
    if (line.message === "connected to a peer") this.#connected.add(String(peer))
    if (line.message === "lost the connection to a peer") this.#connected.delete(String(peer))
    if (line.message === "leads the cluster") this.leaderships++
    if (line.message === "received a snapshot") this.snapshotsReceived++
    this.#onLine(source, line, text)
  }

  /**
   * Sends the signal and waits for the exit; kills the process after `limitMs`. Returns the exit
   * code, null if a signal ended the process, or `undefined` if no process was running.
   */
  async stop(signal: "SIGTERM" | "SIGKILL", limitMs = 30_000): Promise<number | null | undefined> {
    const child = this.#child
    if (child === undefined || !this.isRunning) return undefined
    this.#asked.toEnd = true
    const exited = once(child, "exit")
    if (this.isPaused && signal === "SIGTERM") this.resume()
    child.kill(signal)
    const timer = setTimeout(() => child.kill("SIGKILL"), limitMs)
    await exited
    clearTimeout(timer)
    this.isPaused = false
    return child.exitCode
  }

  pause(): void {
    if (!this.isUp) return
    this.isPaused = this.#child?.kill("SIGSTOP") === true
  }

  resume(): void {
    if (!this.isPaused) return
    this.#child?.kill("SIGCONT")
    this.isPaused = false
  }

  /** Kills the process without waiting, when the harness itself must exit. */
  killNow(): void {
    this.#asked.toEnd = true
    if (this.isRunning) this.#child?.kill("SIGKILL")
  }

  /** Also ends the process for good, because a fault that is still under way may start it again. */
  async closeLog(): Promise<void> {
    this.#isClosed = true
    this.killNow()
    await this.#drained
    return new Promise((resolve) => this.#log.end(() => resolve()))
  }
}

const lineOf = (text: string): Line => {
  try {
    const { annotations = {}, level = "NONE", message } = JSON.parse(text) as Partial<Line>
    return { annotations, level, message }
  } catch {
    return { annotations: {}, level: "TEXT", message: text }
  }
}
