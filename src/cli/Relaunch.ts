/**
 * Starts Titan again on a newer Node if the machine's own is too old. This works in a clone of the
 * repository, where `npm ci` has installed a Node.
 *
 * Old versions of Node lack `process.execve`, so the first process stays as a launcher. Callers
 * know only its process id, so it forwards signals to the program and exits as the program does. If
 * the launcher is killed, the program kills itself. This module must run on those old versions, and
 * import nothing until it is needed.
 */

/**
 * The launcher sets this environment variable, so that the restarted program knows that its IPC
 * channel leads to a launcher.
 */
const marker = "TITAN_RELAUNCHED"

const relayed = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2"] as const

/**
 * Starts this command again with the Node in the repository's `node_modules`. `mainUrl` is the URL
 * of Titan's entry script. Returns false if that Node is missing or can't be started.
 */
export const start = async (mainUrl: string): Promise<boolean> => {
  const { spawn } = await import("node:child_process")
  const { existsSync } = await import("node:fs")
  const { fileURLToPath } = await import("node:url")
  const node = fileURLToPath(new URL("../node_modules/node/bin/node", mainUrl))
  if (!existsSync(node)) return false
  const child = spawn(node, [...process.execArgv, ...process.argv.slice(1)], {
    env: { ...process.env, [marker]: "1" },
    stdio: ["inherit", "inherit", "inherit", "ipc"]
  })
  for (const name of relayed) process.on(name, () => child.kill(name))
  child.once("exit", (code, signal) => {
    process.exitCode = code ?? 1
    if (signal === null) return
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
  })
  return new Promise((resolve) => child.once("spawn", () => resolve(true)).on("error", () => resolve(false)))
}

const die = (): void => void process.kill(process.pid, "SIGKILL")

/** Kills this process when its launcher is killed. Returns false if it has no launcher. */
export const followLauncher = (): boolean => {
  if (process.env[marker] === undefined) return false
  // Remove the variable, so that child processes don't inherit it and assume that they have a
  // launcher too.
  delete process.env[marker]
  if (process.connected === false) die()
  process.once("disconnect", die)
  process.channel?.unref()
  return true
}
