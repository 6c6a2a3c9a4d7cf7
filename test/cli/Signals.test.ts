/** Tests which listeners get a signal while others replace them. */
import { assert, describe, it } from "@effect/vitest"
import { spawn, spawnSync } from "node:child_process"
import { join } from "node:path"
import { text } from "node:stream/consumers"
import { setTimeout } from "node:timers/promises"
import * as SignalRelay from "../../src/cli/coordination/child/SignalRelay.ts"

/** Returns the signals that a command on a terminal gets from a program that gets two of them. */
const passedOn = (isFirstOfSession: boolean) => {
  const source = `
    const { add } = await import(${
      JSON.stringify(import.meta.resolve("../../src/cli/coordination/child/SignalRelay.ts"))
    })
    const end = (name) => name === "SIGTERM" && process.exit()
    add({ isLeader: false, isEnding: false, receive: (name, isDelivered) => { if (!isDelivered) console.log(name); end(name) } })
    process.kill(process.pid, "SIGHUP")
    process.kill(process.pid, "SIGTERM")
    setInterval(() => {}, 1000)`
  const program = spawn(process.execPath, ["--input-type=module", "--eval", source], {
    detached: isFirstOfSession,
    stdio: ["ignore", "pipe", "inherit"]
  })
  return text(program.stdout)
}

describe("a signal that arrives", () => {
  it.runIf(process.platform === "linux")("because the terminal closes, reaches the command once", async () => {
    assert.strictEqual(await passedOn(true), "SIGHUP\nSIGTERM\n")
    assert.strictEqual(await passedOn(false), "SIGTERM\n")
  })

  it("while a command starts or ends, is delivered", async () => {
    const received: Array<string> = []
    const ofProgram = () => void received.push("program")
    const command = {
      isLeader: true,
      isEnding: false,
      receive: (name: string) => void received.push(`command ${name}`)
    }
    // Node delivers a signal after the current turn of the event loop.
    const arrives = () => process.kill(process.pid, "SIGUSR2")
    const delivered = async (count: number) => {
      for (let turns = 0; received.length < count && turns < 200; turns++) await setTimeout(5)
    }
    process.on("SIGUSR2", ofProgram)
    try {
      arrives()
      const leave = SignalRelay.add(command)
      await delivered(1)
      arrives()
      leave()
      await delivered(2)
      assert.deepStrictEqual(received, ["command SIGUSR2", "program"])
    } finally {
      process.off("SIGUSR2", ofProgram)
    }
  })
})

describe("a command that has failed", () => {
  it("keeps its exit code if a signal arrives while it exits", { tags: "slow" }, () => {
    const late = `data:text/javascript,process.on("exit", () => process.kill(process.pid, "SIGTERM"))`
    const main = join(import.meta.dirname, "../../dist/main.js")
    const { signal, status } = spawnSync(process.execPath, ["--import", late, main, "lock", "--no-such-flag"])
    assert.deepStrictEqual({ signal, status }, { signal: null, status: 2 })
  })

  it("keeps its exit code if a signal arrives while its listeners change", { tags: "slow" }, () => {
    const hook = `process.on("removeListener", (name) => name === "SIGTERM" && process.kill(process.pid, name))`
    const main = join(import.meta.dirname, "../../dist/main.js")
    const args = ["--import", `data:text/javascript,${hook}`, main, "lock", "--no-such-flag"]
    const { signal, status } = spawnSync(process.execPath, args)
    assert.deepStrictEqual({ signal, status }, { signal: null, status: 2 })
  })
})
