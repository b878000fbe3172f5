/** A small text file in the data directory; undefined stands for a missing file. Both methods throw DATA_DIR_UNWRITABLE. */
export interface NoteFile {
  read(): Promise<string | undefined>
  write(text: string | undefined): Promise<void>
}
