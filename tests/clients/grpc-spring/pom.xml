<?xml version="1.0" encoding="UTF-8"?>
<!-- An application of Apache's Spring Boot starter for the gRPC client, which is unmodified. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>raftmq</groupId>
  <artifactId>grpc-spring-client</artifactId>
  <version>0.1.0</version>
  <properties>
    <!-- The starter brings Spring 5, which cannot read the class files of Java 25. -->
    <maven.compiler.release>17</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <!-- The tests set both. -->
    <rocketmq.version>2.3.1</rocketmq.version>
    <out>${project.basedir}/target</out>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-v5-client-spring-boot-starter</artifactId>
      <version>${rocketmq.version}</version>
    </dependency>
  </dependencies>
  <build>
    <directory>${out}</directory>
  </build>
</project>
