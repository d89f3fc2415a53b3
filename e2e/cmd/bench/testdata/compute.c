// Multiplies matrices, or sorts numbers, as its argument says.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SIZE = 512, PRODUCTS = 60, NUMBERS = 8000000 };

static float a[SIZE][SIZE], b[SIZE][SIZE], c[SIZE][SIZE];
static unsigned numbers[NUMBERS];

static void multiply(void) {
  for (int i = 0; i < SIZE; i++)
    for (int j = 0; j < SIZE; j++) a[i][j] = b[j][i] = (i + j) % 7;
  for (int n = 0; n < PRODUCTS; n++)
    for (int i = 0; i < SIZE; i++)
      for (int k = 0; k < SIZE; k++)
        for (int j = 0; j < SIZE; j++) c[i][j] += a[i][k] * b[k][j];
  printf("%f\n", c[3][5]);
}

// quicksort is not the library's, so that both builds run the same algorithm.
static void quicksort(int low, int high) {
  if (low >= high) return;
  unsigned pivot = numbers[(low + high) / 2];
  int i = low, j = high;
  while (i <= j) {
    while (numbers[i] < pivot) i++;
    while (numbers[j] > pivot) j--;
    if (i > j) break;
    unsigned left = numbers[i];
    numbers[i++] = numbers[j];
    numbers[j--] = left;
  }
  quicksort(low, j);
  quicksort(i, high);
}

static void sort(void) {
  for (int i = 1; i < NUMBERS; i++) numbers[i] = numbers[i - 1] * 1664525u + 1013904223u;
  quicksort(0, NUMBERS - 1);
  printf("%u\n", numbers[NUMBERS / 2]);
}

int main(int argc, char **argv) {
  if (argc != 2) return EXIT_FAILURE;
  if (strcmp(argv[1], "multiply") == 0) multiply();
  if (strcmp(argv[1], "sort") == 0) sort();
  return EXIT_SUCCESS;
}
