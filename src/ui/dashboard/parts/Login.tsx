/** Asks for a token, which the servers require. */
import type { VNode } from "preact"
import { useState } from "preact/hooks"
import { token } from "../state/Requests.ts"

export const Login = ({ isChecking, onToken }: {
  /** True until the server has answered to the latest token. */
  readonly isChecking: boolean
  readonly onToken: () => void
}): VNode => {
  const [text, setText] = useState("")
  const isRefused = !isChecking && token.get() !== ""
  return (
    <form
      class="panel login"
      onSubmit={(event) => {
        event.preventDefault()
        token.set(text)
        onToken()
      }}
    >
      <h1>This cluster requires a token</h1>
      {isRefused && <p class="notice fail" role="alert">The servers don't know this token, or it was revoked.</p>}
      <label>
        Token
        <input
          type="password"
          name="token"
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
          autocomplete="off"
          autofocus
          required
          aria-describedby="token-help"
        />
      </label>
      <p id="token-help" class="muted">
        <code>titan token new --name viewer --role read</code> makes one, and prints a line that you add to the{" "}
        <code>--tokens</code>{" "}
        file of every server. The role decides what this page can do. The browser forgets the token when you close the
        tab.
      </p>
      <div class="actions">
        <button class="primary">Continue</button>
      </div>
    </form>
  )
}
