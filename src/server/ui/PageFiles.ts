/** Sends the files of the dashboard, which `bundlePages.ts` writes to `dist/ui`. */
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { Buffer } from "node:buffer"
import { createHash } from "node:crypto"
import { existsSync } from "node:fs"
import { readFile } from "node:fs/promises"
import { join } from "node:path"
import { promisify } from "node:util"
import { brotliCompress, constants, gzip } from "node:zlib"
import type { Answer, Request } from "../api/Responses.ts"

interface PageFile {
  readonly name: string
  readonly contentType: string
}

const files: Readonly<Record<string, PageFile>> = {
  "/ui": { name: "dashboard.html", contentType: "text/html; charset=utf-8" },
  "/ui/dashboard.js": { name: "dashboard.js", contentType: "text/javascript; charset=utf-8" },
  "/ui/dashboard.css": { name: "dashboard.css", contentType: "text/css; charset=utf-8" }
}

/**
 * Returns true if `path` names a file of the dashboard. The files are public, so they need no
 * token.
 */
export const isFile = (path: string): boolean => Object.hasOwn(files, path)

/**
 * The folders in which to look for the dashboard's files, relative to this module. There are
 * several, because the module can run from `dist/server/ui`, from the source, or from a bundle in
 * `dist/promise/chunks`, `dist/cli` or `dist`. `__dirname` is for CommonJS, which has no
 * `import.meta`.
 */
const folders = ["../../ui", "ui", "../ui", "../../../dist/ui"].map((path) =>
  join(import.meta.dirname ?? __dirname, path)
)

const missing =
  "The files of the dashboard are missing in this installation of Titan: install the package again, or run npm run build in a clone. For a bundled program, copy titan-raft/dist/ui to a folder ui beside the bundle.\n"

const compressions = {
  br: (bytes: Buffer) => promisify(brotliCompress)(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 5 } }),
  gzip: (bytes: Buffer) => promisify(gzip)(bytes)
}

/** Returns the best encoding that the browser accepts, or `undefined` if it accepts none. */
const encodingFor = ({ headers }: Request): keyof typeof compressions | undefined => {
  const accepted = (headers["accept-encoding"] ?? "").split(",").map((one) => one.trim().toLowerCase())
  const isAccepted = (name: string) => accepted.some((one) => one === name || one.startsWith(`${name};q=0.`))
  return isAccepted("br") ? "br" : isAccepted("gzip") ? "gzip" : undefined
}

/**
 * Sends a file. Browsers must check their cached copy each time, because the next version of the
 * server has other files at the same paths.
 */
export const answer = (request: Request, path: string): Effect.Effect<Answer> =>
  Effect.promise(async () => {
    const { contentType, name } = files[path] ?? { name: "", contentType: "" }
    const folder = folders.find((one) => existsSync(join(one, "dashboard.html")))
    if (folder === undefined) return HttpServerResponse.text(missing, { status: 404 })
    const bytes = await readFile(join(folder, name))
    const encoding = encodingFor(request)
    const etag = `"${createHash("sha256").update(bytes).digest("base64url").slice(0, 16)}-${encoding ?? "plain"}"`
    const headers = { etag, "cache-control": "no-cache", vary: "accept-encoding" }
    if (request.headers["if-none-match"]?.includes(etag)) return HttpServerResponse.empty({ status: 304, headers })
    const body = encoding === undefined ? bytes : await compressions[encoding](bytes)
    return HttpServerResponse.uint8Array(body, {
      contentType,
      headers: encoding === undefined ? headers : { ...headers, "content-encoding": encoding }
    })
  })
