/** Real work of every kind, with callbacks, so that no promise shows it. */
import { execFile } from "node:child_process"
import { pbkdf2 } from "node:crypto"
import { once } from "node:events"
import { createReadStream } from "node:fs"
import { readFile } from "node:fs/promises"
import { createServer, get } from "node:http"
import { type AddressInfo, connect, createServer as createTcpServer } from "node:net"
import { Worker } from "node:worker_threads"
import { createGzip } from "node:zlib"

export type Wait = (done: () => void) => unknown

/** Servers that the clock can't look into: one echoes, and one speaks HTTP. */
const remote = `
  const echo = require("node:net").createServer((socket) => socket.on("data", (data) => setTimeout(() => socket.write(data), 15)))
  const web = require("node:http").createServer(({ url }, response) => { response.write(Buffer.alloc(url.slice(1) * 1 || 1)); setTimeout(() => response.end(), 15) })
  echo.listen(0, "127.0.0.1", () => web.listen(0, "127.0.0.1", () =>
    require("node:worker_threads").parentPort.postMessage([echo.address().port, web.address().port])))`

const fetching = (port: number, bytes = 1): Wait => (done) =>
  fetch(`http://127.0.0.1:${port}/${bytes}`).then((got) => got.text()).then(done)
const getting = (port: number): Wait => (done) => get(`http://127.0.0.1:${port}`, (got) => got.resume().on("end", done))

export const open = async () => {
  const thread = new Worker(remote, { eval: true, execArgv: [] })
  const [[echoPort, webPort]] = await once(thread, "message")
  thread.unref()
  const own = createServer(({ url = "" }, response) => {
    response.write(Buffer.alloc(Number(url.slice(1)) || 1))
    const timer = setInterval(() => {
      clearInterval(timer)
      response.end()
    }, 15)
  })
  await once(own.listen(0, "127.0.0.1"), "listening")
  const { port } = own.address() as AddressInfo
  const tcp = createTcpServer((socket) => {
    setTimeout(() => socket.write("hello"), 15)
    socket.on("data", (data) => data.includes("bye") && setTimeout(() => setTimeout(() => socket.end(), 5), 5))
  })
  await once(tcp.listen(0, "127.0.0.1"), "listening")
  const database = connect(echoPort, "127.0.0.1")
  await once(database, "connect")
  const query: Wait = (done) => database.once("data", done).write("select")
  const waits: Record<string, Wait> = {
    "file": (done) => readFile(import.meta.filename).then(done),
    "file stream": (done) => createReadStream(import.meta.filename, { highWaterMark: 500 }).resume().on("end", done),
    "zlib": (done) => createGzip().end(Buffer.alloc(1e6)).resume().on("end", done),
    "crypto": (done) => pbkdf2("a", "b", 10_000, 8, "sha256", done),
    "child process": (done) => execFile(process.execPath, ["--version"], done),
    // Node then sees the end of the process and of its pipes in one turn.
    "child process that ends during a pause": (done) => {
      const pause = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 120)
      execFile("sh", ["-c", "echo; sleep 0.02"], done).stdout?.on("data", pause)
    },
    "worker": (done) => new Worker("", { eval: true, execArgv: [] }).on("exit", done),
    "two queries": (done) => query(() => query(done)),
    "fetch": fetching(webPort),
    "fetch again": fetching(webPort),
    "download": fetching(webPort, 3e6),
    "own download": fetching(port, 3e6),
    "http": getting(webPort),
    "http again": getting(webPort),
    "own socket": (done) => {
      const socket = connect((tcp.address() as AddressInfo).port, "127.0.0.1")
      socket.on("data", () => socket.write("bye")).on("end", done).write("hello")
    },
    "own fetch": fetching(port),
    "own http": getting(port),
    "own http again": getting(port)
  }
  const close = async (): Promise<void> => {
    database.destroy()
    tcp.close()
    own.close().closeAllConnections()
    await thread.terminate()
  }
  return { waits, query, close, ports: [webPort, port] }
}
