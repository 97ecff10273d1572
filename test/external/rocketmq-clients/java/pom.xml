<?xml version="1.0" encoding="UTF-8"?>
<!-- The libraries of Driver.java. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>ledgermq</groupId>
    <artifactId>drivers</artifactId>
    <version>0</version>
    <relativePath>../parent-pom.xml</relativePath>
  </parent>
  <artifactId>rocketmq-client-driver</artifactId>
  <dependencies>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-client-java</artifactId>
      <version>5.2.2</version>
    </dependency>
  </dependencies>
</project>
