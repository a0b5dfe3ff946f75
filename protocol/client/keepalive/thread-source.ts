/** The keepalive thread's source. The build inlines it as a literal, because bundlers rewrite function source. */
import { programOfThread } from './thread-program.js';

export const PROGRAM: string = programOfThread();
