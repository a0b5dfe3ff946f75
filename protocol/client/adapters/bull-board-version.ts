/** A separate module, so that the check precedes the adapter's import of a file that older versions do not have. */
import { checkLibraryVersion } from './library-version.js';

checkLibraryVersion('@bull-board/api', { majors: [9] });
