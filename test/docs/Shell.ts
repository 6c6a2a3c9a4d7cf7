/**
 * Runs the commands of a page as a reader would: from top to bottom, in one shell, in an empty
 * directory where `titan-raft` is installed. Replaces the page's ports, 7100 to 7109, by free ones.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { spawn } from "node:child_process"
import { globSync, mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { createInterface } from "node:readline"
import { freePorts } from "../processes/LocalCluster.ts"
import { withoutStrain } from "../processes/Strain.ts"
import * as Pages from "./Pages.ts"
import { type Fence, type Page, valueOf } from "./Pages.ts"
import { isShown } from "./Shown.ts"
import { endGroup, Workshop } from "./Workshop.ts"

/** A command ended with another exit code, or printed another text, than its page shows. */
export class Differs extends Data.TaggedError("Differs")<{ readonly message: string }> {}

/** Timeout in milliseconds for the expected output of a server. Commands get half of it. */
const patienceMs = 60_000

/** A block that takes this long probably waits in a loop for a program that has ended. */
const hangMs = 240_000

/** Returns the ends of the files to which the page's programs write. */
const logsIn = (home: string): string =>
  globSync("*.log", { cwd: home }).map((name) => `${name}:\n${readFileSync(join(home, name), "utf8").slice(-3000)}`)
    .join("\n")

interface Shell {
  /** The directory of the page's files. */
  readonly home: string
  /** Runs `script`; returns its exit code, or `undefined` if the shell has ended. */
  readonly run: (script: string) => Promise<number | undefined>
}

/**
 * Returns the default endpoints for clients at this fence: the servers that the page has started
 * last.
 */
const endpointsAt = ({ fences, text }: Page, fence: Fence): string => {
  const commands = fences.slice(0, fences.indexOf(fence) + 1).filter(isRun).map((one) => one.text).join("\n")
  const last = [...commands.matchAll(/^titan$|:7100\b|titan dev\b|:7101\b/gm)].at(-1)?.[0]
  return (last === "titan" || last === ":7100" ? [7100] : [7101, 7102, 7103])
    .map((port) => `http${text.includes("TITAN_CA") ? "s" : ""}://127.0.0.1:${port}`).join(",")
}

const open: Effect.Effect<Shell, never, Scope.Scope | Workshop> = Effect.gen(
  function*() {
    const { environment, home: newHome } = yield* Workshop
    const home = yield* newHome
    const child = yield* Effect.acquireRelease(
      Effect.sync(() =>
        spawn("bash", ["-e"], {
          cwd: home,
          detached: true,
          stdio: ["pipe", "pipe", "ignore"],
          env: { ...environment, TITAN_TIMEOUT_MS: String(patienceMs / 2) }
        })
      ),
      // Processes that the shell has started belong to its group, and would continue without it.
      endGroup
    )
    const said = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    const run = async (script: string) => {
      child.stdin.write(`${script}\n`)
      const { done, value } = await said.next()
      return done === true ? undefined : Number(value)
    }
    return { home, run }
  }
)

/** Returns the output that the page shows for a block: the next fence, if it is text or JSON. */
const shownAfter = (page: Page, fence: Fence): string | undefined => {
  const next = page.fences[page.fences.indexOf(fence) + 1]
  return next !== undefined && /^(?:text|json)$/.test(next.language) && next.marks.length === 0 ? next.text : undefined
}

/** Adds the default ports to a plain `titan` and to `titan dev -- …`, so that they are replaced. */
const withPorts = (commands: string): string =>
  commands.replaceAll(/^titan$/gm, "titan serve --id n1 --data-dir titan-data --peer n1=http://127.0.0.1:7100")
    .replaceAll(/^titan dev(?= (?:--fresh )?-- )/gm, "titan dev --port 7101")

/**
 * Returns whether all commands only read. Such commands are repeated until they print what the page
 * shows, because an election or a busy machine may delay that.
 */
const isLook = ({ text }: Fence): boolean =>
  text.trim().split("\n").every((line) =>
    /^titan (?:get|list|status|doctor|member list|queue list)\b[^|&;]*$/.test(line)
  )

/** Returns whether the fence starts `titan dev`. All pages share one such cluster. */
const startsDev = ({ text }: Fence): boolean => text === "titan dev\n"

const runFence = (shell: Shell, page: Page, fence: Fence, ports: Ports) =>
  Effect.gen(function*() {
    const output = startsDev(fence) ? (yield* (yield* Workshop).dev).output : `${shell.home}.${fence.line}.out`
    // A shell that reads its commands from a pipe reports killed jobs in more detail than one at a
    // terminal.
    const printed = () =>
      withoutStrain(ports.toShown(readFileSync(output, "utf8")).replaceAll(/^bash: line \d+: .*\n/gm, ""))
    const shown = shownAfter(page, fence)
    const differs = (how: string) =>
      Effect.fail(new Differs({ message: `${page.path}:${fence.line} ${how}\n${fence.text}\n${printed()}` }))
    const commands = ports.toFree(`export TITAN_ENDPOINTS=${endpointsAt(page, fence)}\n${withPorts(fence.text)}`)
    if (fence.marks.includes("terminal")) {
      if (!startsDev(fence)) {
        writeFileSync(output, "")
        yield* Effect.promise(() => shell.run(`{ ${commands}\n} >"${output}" 2>&1 </dev/null &\necho 0`))
      }
      for (let ms = 0; !isShown(shown ?? "…", printed()); ms += 50) {
        if (ms > patienceMs) return yield* differs(`does not print\n${shown}\nbut`)
        yield* Effect.sleep(50)
      }
      return
    }
    const expected = Number(valueOf(fence, "exit") ?? 0)
    const isAlone = isLook(fence) || expected !== 0
    const script = isAlone
      ? `set +e\n( set -e\n${commands}\n) >"${output}" 2>&1 </dev/null\ncode=$?\nset -e\necho $code`
      : `{ ${commands}\n} >"${output}" 2>&1 </dev/null\necho 0`
    const attempt = Effect.gen(function*() {
      const code = yield* Effect.timeoutOrElse(Effect.promise(() => shell.run(script)), {
        duration: hangMs,
        orElse: () => differs(`does not end\n${logsIn(shell.home)}`)
      })
      if (code !== expected) return yield* differs(`ended with ${code ?? "an error"} instead of ${expected}`)
      if (shown !== undefined && !isShown(shown, printed())) return yield* differs(`does not print\n${shown}\nbut`)
    })
    yield* isLook(fence) ? Effect.retry(attempt, { schedule: Schedule.spaced(200), times: 100 }) : attempt
  })

export interface Ports {
  readonly toFree: (text: string) => string
  readonly toShown: (text: string) => string
}

export const portsFrom = (first: number): Ports => ({
  toFree: (text) => text.replaceAll(/\b710(\d)\b/g, (_, digit) => String(first + Number(digit))),
  toShown: (text) =>
    text.replaceAll(/\b\d{5}\b/g, (port) => {
      const digit = Number(port) - first
      return digit >= 0 && digit <= 9 ? `710${digit}` : port
    })
})

/** Returns whether a test runs the fence. */
export const isRun = ({ language, marks }: Fence): boolean => language === "sh" && !marks.includes("no-run")

const save = ({ home }: Shell, fence: Fence, { toFree }: Ports): void => {
  const path = join(home, valueOf(fence, "file") ?? "")
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, toFree(fence.text))
}

/** Saves the files of a page and runs its commands, in the order of the page. */
export const run = (page: Page): Effect.Effect<void, Differs, Workshop> =>
  Effect.gen(function*() {
    const { dev, places, turn } = yield* Workshop
    const isOfDev = page.fences.some(startsDev)
    const running = Effect.scoped(Effect.gen(function*() {
      const ports = portsFrom(isOfDev ? (yield* dev).port : yield* freePorts(10))
      const shell = yield* open
      for (const fence of page.fences) {
        if (Pages.isFile(fence)) save(shell, fence, ports)
        else if (isRun(fence)) yield* runFence(shell, page, fence, ports)
      }
    }))
    yield* isOfDev ? turn.withPermit(places.withPermit(running)) : places.withPermit(running)
  })
