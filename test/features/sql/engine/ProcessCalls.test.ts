import { Buffer } from "node:buffer"
import { expect, it } from "vitest"
import { answerToFrame, callToFrame, Frames, timedOut } from "../../../../src/features/sql/engine/ProcessCalls.ts"

it("calls and answers arrive unchanged, wherever the pipe splits them", () => {
  const bytes = Uint8Array.of(1, 2, 3).subarray(1)
  const calls = [
    { method: "run", values: [bytes], canWait: true },
    { method: "run", values: [bytes], canWait: false },
    { method: "run", values: [bytes, 1], canWait: true },
    { method: "run", values: ["passive"], canWait: true },
    { method: "read", values: [bytes], canWait: true }
  ]
  const answers = [{ value: bytes, ms: 1.5 }, { value: new Uint8Array(), ms: 0 }, { value: 7n }, { trouble: timedOut }]
  const stream = Buffer.concat([...calls.map(callToFrame), ...answers.map(answerToFrame)])
  for (let at = 0; at < stream.length; at++) {
    const frames = new Frames()
    expect([...frames.add(stream.subarray(0, at)), ...frames.add(stream.subarray(at))]).toEqual([...calls, ...answers])
  }
})
