/** A labeled list to choose one value from. */
import { Field } from "../components/field.tsx";

interface ChoiceProps<Value> {
  readonly label: string;
  readonly options: readonly Value[];
  readonly value: Value;
  readonly onChange: (value: Value) => void;
  readonly disabled?: boolean;
}

export function Choice<Value extends string | number>(props: ChoiceProps<Value>) {
  const { label, options, value, onChange, disabled } = props;
  return (
    <Field label={label}>
      <select
        aria-label={label}
        disabled={disabled}
        onChange={({ currentTarget }) => onChange(options[currentTarget.selectedIndex]!)}
      >
        {options.map((option) => (
          <option key={option} selected={option === value}>
            {option}
          </option>
        ))}
      </select>
    </Field>
  );
}

export function oneTo(last: number): number[] {
  return Array.from({ length: last }, (_, index) => index + 1);
}
