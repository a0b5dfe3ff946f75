/** The meaning of a text, which selects its colour. `command` marks something that the user can type or press. */
export type Tone = 'plain' | 'good' | 'warn' | 'bad' | 'command';
