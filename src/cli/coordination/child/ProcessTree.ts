/**
 * Finds the processes of a command that `titan lock` runs, and sends signals to all of them. The
 * "first process" is the one that `titan lock` has started.
 *
 * Without a terminal, the command has a session of its own, and everything in it belongs to the
 * command. On a terminal, it shares the session and the process group of `titan lock`, because only
 * then do Ctrl-C, editors and shells work as usual. The command's processes are then the first
 * process, its descendants and, on Linux, the session's processes that have `Target.mark` in their
 * environment.
 *
 * The watchdog (`Watchdog.ts`) uses this module too and has to start fast, so this module imports
 * only Node's own modules.
 */
import { readdirSync, readFileSync } from "node:fs"

interface Process {
  readonly pid: number
  readonly parent: number
  readonly group: number
  /** The id of the process's session, or `undefined` if the operating system doesn't report it. */
  readonly session: number | undefined
  /** True if the process has ended, and only its parent has not noticed yet. */
  readonly isZombie: boolean
}

/** A command whose processes to find. */
export interface Target {
  /** The id of the process that `titan lock` has started, or `undefined` just before that start. */
  readonly pid: number | undefined
  /** True if the first process leads a session of its own. */
  readonly isLeader: boolean
  /** The session of the terminal that the command shares, if known. */
  readonly session?: number | undefined
  /** A variable that only the command's processes have, such as `TITAN_LOCK_KEY=…`. */
  readonly mark: string
}

/**
 * Parses `/proc/PID/stat`. It reads from the last `)`, because the program's name before it may
 * itself contain spaces and parentheses.
 */
const ofStat = (pid: string): ReadonlyArray<Process> => {
  try {
    const text = readFileSync(`/proc/${pid}/stat`, "latin1")
    const [state, parent, group, session] = text.slice(text.lastIndexOf(")") + 2).split(" ", 4)
    return [{
      pid: Number(pid),
      parent: Number(parent),
      group: Number(group),
      session: Number(session),
      isZombie: state === "Z" || state === "X"
    }]
  } catch {
    return []
  }
}

const ofPs = (line: string): ReadonlyArray<Process> => {
  const [pid, parent, group, state = ""] = line.trim().split(/\s+/)
  return pid === undefined || pid === ""
    ? []
    : [{
      pid: Number(pid),
      parent: Number(parent),
      group: Number(group),
      session: undefined,
      isZombie: state.startsWith("Z")
    }]
}

const all = (): ReadonlyArray<Process> => {
  try {
    if (process.platform === "linux") return readdirSync("/proc").filter((name) => /^\d+$/.test(name)).flatMap(ofStat)
    // Loaded here, because the watchdog has to start fast.
    const { execFileSync } = process.getBuiltinModule("node:child_process")
    const text = execFileSync("ps", ["-A", "-o", "pid=,ppid=,pgid=,state="], { encoding: "utf8" })
    return text.split("\n").flatMap(ofPs)
  } catch {
    // If the processes can't be listed, return none. `signal` can still reach a command that has
    // its own process group.
    return []
  }
}

/** Returns the id of this process's session on Linux, and `undefined` on other systems. */
export const ownSession = (): number | undefined =>
  process.platform === "linux" ? ofStat("self").at(0)?.session : undefined

const hasMark = ({ pid }: Process, mark: string): boolean => {
  if (process.platform !== "linux") return false
  try {
    return `\0${readFileSync(`/proc/${pid}/environ`, "utf8")}`.includes(`\0${mark}\0`)
  } catch {
    return false
  }
}

const isFirst = (one: Process, { isLeader, mark, pid, session }: Target): boolean => {
  if (pid === undefined) return hasMark(one, mark)
  if (one.pid === pid) return true
  if (isLeader) return one.group === pid || one.session === pid
  return session !== undefined && one.session === session && hasMark(one, mark)
}

const find = (target: Target): ReadonlyArray<Process> => {
  const processes = all()
  const found = new Map(processes.filter((one) => isFirst(one, target)).map((one) => [one.pid, one]))
  for (let size = -1; size < found.size;) {
    size = found.size
    for (const one of processes) if (found.has(one.parent) || found.has(one.group)) found.set(one.pid, one)
  }
  return [...found.values()].filter(({ isZombie }) => !isZombie)
}

/** Returns the ids of the command's processes that still run. */
export const running = (target: Target): ReadonlyArray<number> => find(target).map(({ pid }) => pid)

const kill = (pid: number, signal: NodeJS.Signals): void => {
  try {
    process.kill(pid, signal)
  } catch {
    // The process has just ended, or belongs to another user.
  }
}

/** Sends a signal to each of the command's processes once. */
export const signal = (target: Target, name: NodeJS.Signals): void => {
  // List the processes before sending any signal. Once a parent has ended, its children can no
  // longer be recognized as its descendants.
  const found = find(target)
  const group = target.isLeader ? target.pid : undefined
  // Reaches the whole group at once, even processes that are just being created.
  if (group !== undefined) kill(-group, name)
  for (const one of found) if (one.group !== group) kill(one.pid, name)
}
