channels: [conda-forge]
dependencies: [datamash]
