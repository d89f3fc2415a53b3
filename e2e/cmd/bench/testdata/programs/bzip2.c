// Compresses 30 MB of numbers, if its argument is 1.
#include <bzlib.h>
#include <stdio.h>
#include <stdlib.h>

void bz_internal_error(int code) { exit(code); }

int main(int argc, char **argv) {
	unsigned size = 30000000 * atoi(argv[1]), length = 0, room = size + 1000, state = 1;
	char *text = malloc(room), *packed = malloc(room);
	while (length < size) {
		state = state * 1103515245 + 12345;
		length += sprintf(text + length, "item %u has the size %u\n", state >> 20, state >> 24);
	}
	int status = BZ2_bzBuffToBuffCompress(packed, &room, text, length, 9, 0, 0);
	printf("%u\n", room);
	return status;
}
