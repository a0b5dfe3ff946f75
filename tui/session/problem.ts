/** Something that is not as it should be. */
export interface Problem {
  readonly what: string;
  /** Why nodes cannot connect, as they report it. Only `doctor` shows it. */
  readonly cause?: string;
  /** What to do about it. */
  readonly mend: string;
  /** Something stands still because of it. */
  readonly stops?: true;
}
