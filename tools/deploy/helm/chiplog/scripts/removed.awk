# Prints the brokers of `cluster list-endpoints` that were pods of this release, and are not among its replicas any more.
index($2, ENVIRON["RELEASE"] "-" $1 ".") == 1 && $1 >= ENVIRON["REPLICAS"] + 0 { print $1 }
