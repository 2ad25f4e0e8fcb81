// A table for short lists.

import type { ComponentChildren, JSX } from "preact";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** `minor` is left out on a phone. `actions` has no visible title. */
  kind?: "minor" | "actions";
}

interface TableProps<T> {
  rows: T[];
  rowKey: (row: T) => string;
  columns: Column<T>[];
  empty: ComponentChildren;
}

export function Table<T>({ rows, rowKey, columns, empty }: TableProps<T>): JSX.Element {
  if (!rows.length) return <>{empty}</>;
  return (
    <div class="card">
      <table>
        <thead>
          <tr>
            {columns.map(({ title, kind }) => (
              <th class={kind}>
                <span>{title}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              {columns.map(({ cell, kind }) => (
                <td class={kind}>{cell(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
