/**
 * `npm run test:tools [-- --long]` installs the tools that this machine lacks. It needs Debian, and
 * root or `sudo`. With `--long`, it also installs those of `npm run test:long`, for which it needs
 * `micromamba`.
 */
import { spawnSync } from "node:child_process"
import { existsSync } from "node:fs"
import * as Tools from "./Tools.ts"

const fail = (message: string, code = 1): never => {
  process.stderr.write(`${message}\n`)
  process.exit(code)
}

const run = (command: string, ...args: ReadonlyArray<string>): void => {
  const { error, status } = spawnSync(command, args, { cwd: Tools.root, stdio: "inherit" })
  if (status !== 0) fail(`${[command, ...args].join(" ")} failed: ${error?.message ?? `exit code ${status}`}`)
}

const apt = (...args: ReadonlyArray<string>): void => {
  const command = ["DEBIAN_FRONTEND=noninteractive", "apt-get", "-q", ...args]
  if (process.getuid?.() === 0) run("env", ...command)
  else run("sudo", ...Tools.isCi ? ["--non-interactive"] : [], "env", ...command)
}

const flags = process.argv.slice(2)
// Without `--`, npm keeps the flag for itself.
if (flags.some((flag) => flag !== "--long") || "npm_config_long" in process.env) {
  fail("Usage: npm run test:tools [-- --long]", 2)
}

const tools: ReadonlyArray<readonly [string, Tools.Tool]> = Object.entries(Tools.all)
const missing = () => tools.filter(([, { find, isLong }]) => (flags.includes("--long") || !isLong) && !find())
const sources = missing().map(([, { source }]) => source)

const ofDebian = sources.flatMap((source) => source.from === "Debian" ? [source.name] : [])
if (ofDebian.length > 0) {
  apt("update")
  apt("install", "-y", "--no-install-recommends", ...ofDebian)
}
const ofNpm = sources.flatMap((source) => source.from === "npm" ? [`${source.name}@${source.version}`] : [])
if (ofNpm.length > 0) {
  const options = ["--save-exact", "--ignore-scripts", "--no-audit", "--no-fund"]
  run("npm", "install", "--prefix", Tools.npmFolder, ...options, ...ofNpm)
}
const ofConda = sources.flatMap((source) => source.from === "conda-forge" ? [`${source.name}=${source.version}`] : [])
if (ofConda.length > 0) {
  if (spawnSync("micromamba", ["--version"]).status !== 0) {
    fail(`micromamba is missing. Install it, or put the programs of ${ofConda.join(", ")} on the PATH.`)
  }
  const options = ["--yes", "--quiet", "--prefix", Tools.condaFolder, "--override-channels", "--channel", "conda-forge"]
  run("micromamba", existsSync(Tools.condaFolder) ? "install" : "create", ...options, ...ofConda)
}
if (sources.some(({ from }) => from === "git")) run("git", "fetch", "--unshallow")

const left = missing().map(([name]) => name)
if (left.length > 0) fail(`These tools are still missing: ${left.join(", ")}. Install them by hand.`)
process.stdout.write("All tools are installed.\n")
