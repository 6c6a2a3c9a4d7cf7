/** `npm run test:long [-- PART…]` runs the checks that take too long for `.ci/run`. */
import * as Effect from "effect/Effect"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Tools from "../tools/Tools.ts"
import { type Part, parts, vitest } from "./parts.ts"

const usage = `Usage: npm run test:long [-- PART…]

Runs these parts, or all of them:
${parts.map(({ about, name }) => `  ${name.padEnd(10)}${about}`).join("\n")}
`

const print = (text: string): void => void process.stdout.write(`${text}\n`)

const timeSince = (startMs: number): string => `${((performance.now() - startMs) / 60_000).toFixed(1)} min`

/** Returns whether the command passes. Without `isAlone`, prints its output only if it fails. */
const run = async (args: ReadonlyArray<string>, isAlone: boolean): Promise<boolean> => {
  const startMs = performance.now()
  const child = spawn(process.execPath, args, {
    cwd: Tools.root,
    // A part must not pass because its tests have skipped themselves.
    env: { ...process.env, CI: "true" },
    stdio: isAlone ? "inherit" : "pipe"
  })
  let output = ""
  for (const stream of [child.stdout, child.stderr]) stream?.setEncoding("utf8").on("data", (text) => output += text)
  const [code] = await once(child, "close")
  print(`${code === 0 ? "passed" : `${output}\nFAILED`}  node ${args.join(" ")} [${timeSince(startMs)}]`)
  return code === 0
}

const runPart = Effect.fnUntraced(function*({ about, commands, name }: Part) {
  const startMs = performance.now()
  print(`\n${name}: ${about}`)
  const runAll = (some: Part["commands"]) =>
    Effect.forEach(some, (args) => Effect.promise(() => run(args, some.length === 1)), { concurrency: 2 })
  // Vitest uses both cores by itself, and its tests have time limits.
  const results = [
    ...yield* runAll(commands.filter(([program]) => program === vitest)),
    ...yield* runAll(commands.filter(([program]) => program !== vitest))
  ]
  return { name, isPassed: results.every(Boolean), time: timeSince(startMs) }
})

// Without `--`, npm keeps a flag such as `--model` for itself, and all parts would run.
const keptByNpm = parts.filter(({ name }) => `npm_config_${name}` in process.env).map(({ name }) => `--${name}`)
const names = [...keptByNpm, ...process.argv.slice(2)]
const unknown = names.filter((name) => !parts.some((part) => part.name === name))
const chosen = parts.filter(({ name }) => names.length === 0 || names.includes(name))
const missing = [...new Set(chosen.flatMap(({ needs = [] }) => needs))].filter(Tools.isMissing)

if (names.includes("--help")) {
  process.stdout.write(usage)
} else if (unknown.length > 0) {
  process.stderr.write(`There is no part ${unknown.join(", ")}.\n${usage}`)
  process.exitCode = 2
} else if (missing.length > 0) {
  process.stderr.write(`Nothing was run. This check ${Tools.advice(missing)}\n`)
  process.exitCode = 1
} else {
  print(`Runs ${chosen.map(({ name }) => name).join(", ")}.`)
  const results = await Effect.runPromise(Effect.forEach(chosen, runPart))
  print("")
  for (const { isPassed, name, time } of results) print(`${isPassed ? "passed" : "FAILED"}  ${name} [${time}]`)
  process.exitCode = results.every(({ isPassed }) => isPassed) ? 0 : 1
}
