/** Reads the arguments of `npm run verify`. */
import { parseArgs } from "node:util"
import * as Parts from "./parts.ts"

const usage = `Usage: npm run verify [-- PART… FLAG…]

  --since COMMIT  runs only the checks that the changes since that commit can affect
  --list          lists the checks, and runs none
  --fresh         also runs the checks that have passed before, as CI=true does
  --long          leaves out the parts of .ci/run, unless you name them

Runs these parts, or all of them:
${Parts.all.map(({ about, name }) => `  ${name.padEnd(10)}${about}`).join("\n")}

To run one file of tests: npm run test:all -- FILE
`

const flag = { type: "boolean", default: false } as const

const options = { since: { type: "string" }, list: flag, fresh: flag, long: flag, help: flag } as const

export const refuse = (problem: string): never => {
  process.stderr.write(`${problem}\n${usage}`)
  process.exit(2)
}

const parse = () => {
  try {
    return parseArgs({ options, allowPositionals: true })
  } catch (error) {
    return refuse(error instanceof Error ? error.message.split(". To specify")[0] ?? "" : String(error))
  }
}

/** Ends the process after `--help` or a mistake. */
export const readFlags = () => {
  const { positionals, values } = parse()
  if (values.help) {
    process.stdout.write(usage)
    process.exit(0)
  }
  const names = Parts.all.map(({ name }) => name)
  const kept = [...Object.keys(options), ...names].find((name) => `npm_config_${name}` in process.env)
  if (kept !== undefined) refuse(`npm has kept --${kept} for itself. Put -- before the parts and flags.`)
  const unknown = positionals.filter((name) => !names.includes(name))
  if (unknown.length > 0) refuse(`There is no part ${unknown.join(", ")}.`)
  const named = Parts.all.filter(({ name }) => positionals.includes(name))
  return { ...values, parts: named.length > 0 ? named : values.long ? Parts.long : Parts.all }
}
