/** The dialog that adds a server. It also shows the command that starts the server. */
import type { VNode } from "preact"
import { useId, useState } from "preact/hooks"
import { Command } from "../parts/Command.tsx"
import { ChangeDialog } from "./ChangeDialog.tsx"
import { type NewServer, problemOf, startCommand, suggest } from "./NewServer.ts"
import { joinTargets, type Members } from "./useSituation.ts"

export const AddServer = ({ close, done, situation }: {
  readonly situation: Members
  readonly close: () => void
  readonly done: (text: string) => void
}): VNode => {
  const [server, set] = useState(() => suggest(situation.members))
  const problem = problemOf(server, situation.members)
  const hint = useId()
  const change = (changed: Partial<NewServer>) => set({ ...server, ...changed })
  const complete = { ...server, kind: "add" } as const
  return (
    <ChangeDialog
      title="Add a server"
      change={problem === undefined ? complete : undefined}
      situation={situation}
      close={close}
      done={done}
    >
      <label>
        Id
        <input
          value={server.id}
          placeholder="n4"
          autocomplete="off"
          spellcheck={false}
          aria-describedby={hint}
          onInput={({ currentTarget }) => change({ id: currentTarget.value.trim() })}
        />
      </label>
      <label>
        Address
        <input
          value={server.url}
          placeholder="http://10.0.0.4:7101"
          inputMode="url"
          autocomplete="off"
          spellcheck={false}
          aria-describedby={hint}
          onInput={({ currentTarget }) => change({ url: currentTarget.value.trim() })}
        />
      </label>
      <label class="check">
        <input
          type="checkbox"
          checked={server.becomes === "voter"}
          onChange={({ currentTarget }) => change({ becomes: currentTarget.checked ? "voter" : "learner" })}
        />
        {situation.hasAllVoters
          ? "It is a spare, and votes once a voter must be replaced"
          : "It votes once it has the data"}
      </label>
      <p id={hint} class="muted" role="status">{problem}</p>
      {problem !== undefined ? null : (
        <div>
          <p class="muted">If {server.id} doesn't run yet, start it on its machine, now or later:</p>
          <Command text={startCommand(server, joinTargets(situation), situation.needs)} />
        </div>
      )}
    </ChangeDialog>
  )
}
