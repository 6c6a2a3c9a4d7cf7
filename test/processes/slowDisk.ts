/**
 * Slows the disk of a server that is started with `--import` of this file. From the signal SIGUSR2
 * on, every write and sync of the storage takes `SLOW_DISK_MS` longer. With `Infinity`, none ends.
 */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"

const delayMs = Number(process.env["SLOW_DISK_MS"])
let isSlow = false

process.once("SIGUSR2", () => {
  isSlow = true
})

for (const name of ["write", "writev", "fsync", "fdatasync"] as const) {
  const slowed = new Proxy(Fs[name], {
    apply: (call, self, args): void => {
      if (!isSlow) Reflect.apply(call, self, args)
      else if (delayMs !== Infinity) setTimeout(() => Reflect.apply(call, self, args), delayMs)
    }
  })
  Object.assign(Fs, { [name]: slowed })
}
syncBuiltinESMExports()
