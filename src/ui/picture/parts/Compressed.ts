/** Reads the recording out of the page: JSON, compressed with gzip, in base64. */
import type { Recording } from "../../../testing/picture/Recording.ts"
import { decodeBase64 } from "../../Base64.ts"

export const readRecording = async (base64: string): Promise<Recording> => {
  const content = new Response(
    new Blob([decodeBase64(base64.trim())]).stream().pipeThrough(new DecompressionStream("gzip"))
  )
  const recording: Recording = await content.json()
  if (recording.version !== 1) {
    throw new Error(`the recording has version ${recording.version}, and this page reads version 1`)
  }
  return recording
}
