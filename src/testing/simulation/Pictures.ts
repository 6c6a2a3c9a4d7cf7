/** Writes the picture of a simulated run: an HTML page that shows what each server did. */
import * as PictureFile from "../picture/PictureFile.ts"
import * as RunRecording from "../picture/RunRecording.ts"
import type { Report } from "./Run.ts"

/**
 * Writes the picture of a run. Returns a line for the report, with the name of the file or with the
 * error.
 */
export const savePicture = (
  { plan, recorded }: Report,
  about: Omit<RunRecording.About, "calls">,
  file: string | undefined
): string =>
  PictureFile.save(() => {
    if (recorded === undefined) throw new Error("the run was not recorded")
    return RunRecording.make(recorded.recorder, { ...about, calls: recorded.calls })
  }, { file, name: `seed-${plan.seed}` })
