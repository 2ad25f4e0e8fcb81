// What a source may do beyond running containers of its project.

import type { JSX } from "preact";
import type { ProjectRight } from "../api/types";
import { hasRight, isTrusted } from "../state/cluster";
import { RIGHTS, type Rights, phraseOf } from "../ui/rights";
import { Prose } from "../ui/text";

export function describeRights({ trusted, allow = [] }: Rights): string {
  if (trusted) return "The source is trusted.";
  return allow.length ? `The source may ${phraseOf(allow)}.` : "The source is not trusted.";
}

interface SwitchProps {
  label: string;
  help: string;
  checked: boolean;
  disabled: boolean;
  onChange: () => void;
}

function Switch({ label, help, ...input }: SwitchProps): JSX.Element {
  return (
    <div class="text-field">
      <label>
        <input type="checkbox" {...input} />
        {label}
      </label>
      <small>
        <Prose text={help} />
      </small>
    </div>
  );
}

/** A login can give a source only the rights that it has. Trust includes all of them. */
export function RightsChoice({ value, onChange }: { value: Rights; onChange: (value: Rights) => void }): JSX.Element {
  const { trusted = false, allow = [] } = value;
  const toggle = (right: ProjectRight): void =>
    onChange({ trusted, allow: allow.includes(right) ? allow.filter((it) => it !== right) : [...allow, right] });
  return (
    <div class="rights" role="group" aria-label="Rights">
      {RIGHTS.map(({ right, phrase, help }) => (
        <Switch
          label={`Allow it to ${phrase}`}
          help={`${help} This ${hasRight(right) ? "is the option" : "needs a login with"} \`--allow ${right}\`.`}
          checked={trusted || allow.includes(right)}
          disabled={trusted || !hasRight(right)}
          onChange={() => toggle(right)}
        />
      ))}
      <Switch
        label="Trust it with full access to the nodes"
        help={
          isTrusted()
            ? "Whoever can change a trusted source is root on your nodes."
            : "This needs `fizz console` with a trusted access token."
        }
        checked={trusted}
        disabled={!isTrusted()}
        onChange={() => onChange({ trusted: !trusted, allow: undefined })}
      />
    </div>
  );
}
